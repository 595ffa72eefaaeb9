"""Letters that come from no failed call: rows that a component gives up itself, and rows that cannot travel."""

from __future__ import annotations

from functools import partial
from typing import Any

from rainband.acker.tree import Tree
from rainband.errors import EmitRefused
from rainband.topology.streams import DEAD_LETTERS, LATE
from rainband.topology.tuples import Tuple
from rainband.worker.flow.targets import Target
from rainband.worker.letters.kept import short, shortened
from rainband.worker.letters.letter import Letter, letter_of
from rainband.worker.offloop.call import CURRENT_CALL
from rainband.worker.tasks.dead_letters import DeadLetters
from rainband.worker.tasks.local_spout import LocalSpout
from rainband.worker.tasks.local_task import LocalTask


def give_up_in_spout(local_task: LocalSpout, message_id: object = None, **given: Any) -> None:
    """What `context.dead_letter` and `context.late` do in a spout. Raises EmitRefused if it cannot emit a letter."""
    letter = Letter(**given)
    if local_task.reliable is not None and letter.kind == DEAD_LETTERS:
        letters, call = local_task.reliable.letters, CURRENT_CALL.get()
        if local_task.reliable.runs_off_loop and call is not None:
            call.ops.append(partial(give_up_on_loop, letters, letter, message_id))
        else:
            letters.emitter.check_caller()
            letters.give_up(letter, message_id)
    else:
        fix = "Only a ReliableSpout can send rows to the dead letters"
        raise EmitRefused(f"the spout '{local_task.component}' dead-lettered a row", fix)


def give_up_on_loop(letters: DeadLetters, letter: Letter, message_id: object) -> None:
    letters.emitter.active = True
    letters.give_up(letter, message_id)
    letters.emitter.active = False


def give_up_unsent(local_task: LocalTask, tup: Tuple, target: Target, consumer: str, reason: str) -> None:
    """Make a dead letter of a tuple that could not be sent to a task of `consumer` in another worker.

    The call that emitted it has taken effect long ago. If the tuple is a letter itself, send its values as text.
    """
    tree = tup._anchor
    assert tree is None or isinstance(tree, Tree)
    if tup.stream not in (DEAD_LETTERS, LATE):
        letter = letter_of(tup, reason)
        letter.consumer = consumer
        local_task.letters.add(letter)
        announce(local_task, letter, tree)
        return
    source, stream, values, retries, why = tup.values
    row = (source, stream, shortened(values), retries, short(why), *tup._values[len(tup) :])
    if repr(row) == repr(tup._values):  # not even that can be sent
        local_task.letters.keep(Letter(source, stream, (), values, why, late_by_s=0.0 if tup.stream == LATE else None))
    else:
        target.deliver(row, tup._source, tree, False)


def announce(local_task: LocalTask, letter: Letter, tree: Tree | None) -> None:
    """Emit the letter of a row that could not travel. Its values become text, or the letter could not either."""
    emitter = local_task.runner.emitter
    out = emitter.output(DEAD_LETTERS)
    row = letter.source, letter.stream, shortened(letter.values), 0, short(letter.reason)
    emitter.route(out, (*row, letter.time or 0.0) if out.timed else row, tree)
