"""`StatefulCalls`, the interface between a TransactionProcessor and the part that makes its calls off the loop."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from rainband.acker.tree import Tree
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.open_calls import OpenCalls
from rainband.worker.bolts.timers.event_time import FiredTimer
from rainband.worker.failures.retries import FailedWork
from rainband.worker.letters.letter import Letter

if TYPE_CHECKING:
    from rainband.worker.bolts.stateful.processor import TransactionProcessor


class StatefulCalls:
    """Calls a StatefulBolt off the worker's loop, and has the processor settle each call when it has returned.

    `last_start` and `last_number` are those of the call that is being settled. During an `outage`, the task pauses.
    """

    emits = True

    def __init__(self, processor: TransactionProcessor, calls: OpenCalls) -> None:
        self.processor = processor
        self.task = processor.task
        self.emitter = processor.emitter
        self.calls = calls
        self.last_start = 0
        self.last_number = -1
        self.outage = ""

    @property
    def may_call(self) -> bool:
        """Whether a turn could start a call, if the task had work and were not paused."""
        raise NotImplementedError

    def process(self, limit: int) -> int:
        """Let the processor choose work, and start its calls. Returns how much was finished without a call."""
        raise NotImplementedError

    def end_turn(self) -> None:
        """Set `due_at` of the task, so that it sleeps while only the return of a call can give it work."""
        raise NotImplementedError

    def call_tuples(self, tups: list[Tuple], again: FailedWork | None) -> None:
        raise NotImplementedError

    def call_timer(self, timer: FiredTimer, again: FailedWork | None) -> None:
        raise NotImplementedError

    def add_letter(self, letter: Letter) -> None:
        """Emit a letter as part of the current call."""
        self.processor.transaction.add_letter(letter)

    def cancel(self) -> None:
        """The task is about to end."""

    def note_slow_call(self, seconds: float) -> None:
        self.task.stats.slow_s = max(self.task.stats.slow_s, seconds)

    def put_back(self, works: Iterable[object], trees: list[Tree]) -> None:
        """Make waiting tuples input again, and waiting timers due again. Takes over the caller's holds on `trees`.

        Those trees and the trees of the timers keep the bolts below waiting until everything that is due now is done.
        """
        time, sides = self.processor.time, self.processor.sides
        tups = []
        for work in works:
            if isinstance(work, FiredTimer):
                work.timers.put_back(work.key, work.name, work.number)
                work.keep_due_time()
                trees.append(work.tree)
            elif isinstance(work, Tuple) and time.was_due(work) and not (sides and sides.is_side(work)):
                time.put_in_order(work)
                trees += [work._anchor] if isinstance(work._anchor, Tree) else []
            elif isinstance(work, Tuple):
                tups.append(work)
        if tups:
            self.task.input.prepend(tups)
        if time.has_due and trees:
            time.extend_due(trees)
        elif time.due_tree is not None:  # the call may have cancelled the timers that were left
            time.end_due()
        for tree in trees:
            self.task.run_queue.release(tree)
