"""One checkpoint in one worker, from its snapshot until its files are written. It is always in one of these phases:

    DELAYED     a task allowed no checkpoint at the snapshot. Nothing is written, and a later round replaces this one
    COPYING     each pass copies some rows. The file cannot end while `snapshot.awaited_barriers` has any workers
    WRITING     a disk or object store has a piece of the file. Then it is COPYING again
    WRITTEN     the part is complete, and waits for its confirmation, or has it
    FAILED      a piece could not be written

Waiting for barriers is not a phase, because rows are copied meanwhile. A round can be replaced in any phase, since the
next one contains everything.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from rainband.errors import StoreError
from rainband.records.tallies import Tally, summed
from rainband.runtime.checkpoints.file_chain import Step
from rainband.runtime.checkpoints.files import StateFiles
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.worker.wiring import Wiring

# These are integers, because each pass of the worker's loop compares them.
DELAYED: Final = 0
COPYING: Final = 1
WRITING: Final = 2
WRITTEN: Final = 3
FAILED: Final = 4


class Round:
    """A snapshot, what else was true at that moment, and how far it has been written. `steps` yields its pieces."""

    def __init__(
        self,
        snapshot: Snapshot,
        steps: Iterator[Step],
        phase: int,
        work_done: int = -1,
        paused_in: int | None = None,
        awaited_steps: tuple[str, ...] = (),
        unfinished_rows: dict[str, int] | None = None,
    ) -> None:
        self.snapshot = snapshot
        self.number = snapshot.number
        self.steps = steps
        self.phase = phase
        self.piece = ""  # the name of the last one that was handed to the storage
        self.work_done = work_done
        self.paused_in = paused_in  # the version of the assignment, if the spouts had paused
        self.awaited_steps = awaited_steps  # see restore/source_hold.py
        self.unfinished_rows = unfinished_rows or {}
        self.tallies: dict[str, Tally] = {}
        self.unacked: dict[str, int] | None = None
        self.is_stuck = False

    @property
    def is_open(self) -> bool:
        """Whether it has neither been written nor failed."""
        return self.phase != WRITTEN and self.phase != FAILED

    @property
    def is_paused(self) -> bool:
        return self.paused_in is not None

    def count_rows(self, wiring: Wiring) -> None:
        """Collect the counts for its part, once all tasks have added themselves to the snapshot."""
        tasks = wiring.tasks.values()
        if wiring.awaited_bolts:
            self.unacked = count_unacked(wiring)
        self.tallies = summed([{task.component: tally} for task in tasks if (tally := task.tally())])
        if self.is_paused:  # a full report is expensive, and only a pause has to know this
            counts = [task.report(self.snapshot.now) for task in tasks]
            self.is_stuck = any(count.outage and count.retrying for count in counts)

    def count_dead_letter(self, component: str) -> None:
        """Count a tuple that was in flight, and is saved as a dead letter."""
        self.tallies = summed([self.tallies, {component: Tally(dead_letters=1)}])

    def continue_writing(self, files: StateFiles, steps_max: int, wake: Callable[[], None]) -> None:
        """Copy rows for up to `steps_max` steps, and store the pieces that are full. Raises StoreError, and is FAILED.

        It never waits for the storage, because tuples must not. That calls `wake` when it has finished.
        """
        try:
            if self.phase == WRITING and files.written(self.piece):
                self.phase = COPYING
            if self.phase == COPYING:
                self.phase = self._copy(files, steps_max, wake)
        except StoreError:
            self.phase = FAILED
            raise

    def _copy(self, files: StateFiles, steps_left: int, wake: Callable[[], None]) -> int:
        """Return the next phase."""
        for step in self.steps:
            if step is None:
                steps_left -= 1
                if steps_left == 0:
                    return COPYING
                continue
            self.piece, content = step
            files.write(self.piece, content)
            if not files.written(self.piece):
                files.when_written(self.piece, wake)
                return WRITING
        return WRITTEN


def count_unacked(wiring: Wiring) -> dict[str, int]:
    """Count the rows that have had no `ack` or `fail` yet, by spout whose acks wait for processing."""
    counts: dict[str, int] = {}
    for spout in wiring.local_spouts.values():
        runner = spout.runner
        if (unacked := runner.emitter.unacked) is not None:
            rows = len(unacked.message_ids) + len(runner.acked_ids) + len(runner.failed_ids)
            counts[spout.component] = counts.get(spout.component, 0) + rows
    return counts
