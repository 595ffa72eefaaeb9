"""The dead letters of rows that cannot be sent to one reader, because they cannot be serialized or have a bad key."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rainband.acker.tree import Tree
from rainband.topology.streams import DEAD_LETTERS, LATE
from rainband.topology.tuples import Tuple
from rainband.worker.letters.kept import short, shortened
from rainband.worker.letters.letter import Letter, letter_of

if TYPE_CHECKING:
    from rainband.worker.flow.targets import Target
    from rainband.worker.tasks.local_task import LocalTask


def give_up_unsent(local_task: LocalTask, tup: Tuple, target: Target, consumer: str, reason: str) -> None:
    """Make a dead letter of a tuple that could not be sent to a task of `consumer` in another worker.

    The call that emitted it has taken effect long ago. If the tuple is a letter itself, send its values as text.
    """
    tree = tup._anchor
    assert tree is None or isinstance(tree, Tree)
    if tup.stream not in (DEAD_LETTERS, LATE):
        give_up_for(local_task, tup, consumer, reason, shortened(tup.values))
        return
    source, stream, values, retries, why = tup.values
    row = (source, stream, shortened(values), retries, short(why), *tup._values[len(tup) :])
    if repr(row) == repr(tup._values):  # not even that can be sent
        local_task.letters.keep(Letter(source, stream, (), values, why, late_by_s=0.0 if tup.stream == LATE else None))
    else:
        target.deliver(row, tup._source, tree, False)


def give_up_for(local_task: LocalTask, tup: Tuple, consumer: str, reason: str, shown: tuple[object, ...]) -> None:
    """Make a dead letter of a tuple that has not reached `consumer`. Its subscribers get the values `shown`."""
    tree = tup._anchor
    assert tree is None or isinstance(tree, Tree)
    letter = letter_of(tup, reason)
    letter.consumer = consumer
    local_task.letters.add(letter)
    announce(local_task, letter, tree, shown)


def announce(local_task: LocalTask, letter: Letter, tree: Tree | None, shown: tuple[object, ...]) -> None:
    """Emit a letter with the values `shown`, which must be serializable even if its own are not."""
    emitter = local_task.runner.emitter
    emitter.run_queue.note_dead_letter(tree)
    out = emitter.output(DEAD_LETTERS)
    row = letter.source, letter.stream, shown, 0, short(letter.reason)
    emitter.route(out, (*row, letter.time or 0.0) if out.timed else row, tree)
