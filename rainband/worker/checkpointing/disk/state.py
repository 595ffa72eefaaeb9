"""The state of one worker on disk: its restore from a checkpoint, and what each pass of the loop does for it."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from math import inf
from pathlib import Path

from rainband.errors import Notice, StoreError
from rainband.records.checkpoints import CheckpointPart, GroupAssignment
from rainband.records.heartbeats import BudgetHold
from rainband.records.placement import TopologyStatus
from rainband.runtime.checkpoints.disk.database import StateDatabase
from rainband.runtime.checkpoints.disk.database_tables import delete_stray_rows
from rainband.runtime.checkpoints.disk.loading import Loading, Place
from rainband.runtime.checkpoints.files import SavedRows
from rainband.runtime.checkpoints.key_group_assignments import PartAssignments
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.state.backend.waits import HOLDS
from rainband.state.keys import PIECES, TIMERS
from rainband.topology.plan import ComponentPlan
from rainband.worker.bolts.stateful.processor import TransactionProcessor
from rainband.worker.checkpointing.disk.chain import DiskChain
from rainband.worker.checkpointing.disk.memory_budget import LATELY_S, HeldTime, MemoryBudget
from rainband.worker.checkpointing.disk.tables import DiskTables, Writes
from rainband.worker.checkpointing.protocol import WorkerCheckpoints
from rainband.worker.checkpointing.restore_point import RestorePoint

ROWS_SHARE = 0.65  # the rest is for SQLite's pages, and for the changes while they are written
PAGES_SHARE = 1 / 16  # for each of the two connections
REBUILD_SHARE = 0.5  # for pages, while no rows are cached
PASSES_PER_LOOK = 4
CRAWLING_SHARE = 0.3  # of the time
RETRY_S = 1.0
TIDY_S = 0.1
DELETED_ROWS = 10_000  # in each TIDY_S
KEEP_PRELOADED_S = 60.0  # how long rows that were preloaded are kept after a deploy has been given up
SAVING = (TopologyStatus.SAVING, TopologyStatus.REBALANCING)


class DiskState:
    """Takes over the tables of the `bolts`. With `inline`, no thread writes while the loop runs."""

    def __init__(
        self,
        checkpoints: WorkerCheckpoints,
        bolts: Mapping[int, TransactionProcessor],
        path: Path,
        budget_bytes: int,
        inline: bool,
    ) -> None:
        self.checkpoints = checkpoints
        self.bolts = bolts
        self.database = StateDatabase(path, int(PAGES_SHARE * budget_bytes))
        self.budget_bytes = budget_bytes
        self.tables = DiskTables(self.database, self.bolts, checkpoints.wiring.plan, checkpoints.classes.reducers)
        caches = [table.rows for table in self.tables.cached.values()]
        self.budget = MemoryBudget(ROWS_SHARE * budget_bytes, caches, list(self.bolts.values()))
        self.chain = DiskChain(checkpoints.chain, checkpoints.assignment.checkpoint, self.tables)
        checkpoints.use_disk(self.chain, self._confirmed)
        self.inline = inline
        self.thread = ThreadPoolExecutor(1, "rainband-disk")
        self.unstored: Writes | None = None
        self.unstored_number = 0
        self.storing: Future[None] | None = None
        self.store_at = 0.0
        self.tidying: Future[None] | None = None
        self.tidy_at = 0.0
        self.has_stray_rows = False  # the database may have rows that are to be deleted
        self.preloaded_until = -inf
        self.passes = 0
        self.held_time = HeldTime()
        self.largest: tuple[float, Place] | None = None  # at the last hold: the bytes per row, and the table
        self.has_reported_hold = False

    def restore(self, point: RestorePoint) -> list[SavedRows]:
        """Bring the database to the checkpoint. Returns the records that the tasks restore themselves."""
        taken = None if self.database.bad_row_note.exists() else point.assignments_on_disk()
        cache_bytes = int(REBUILD_SHARE * self.budget_bytes)
        if taken is None:
            with self.database.rebuild(cache_bytes):
                Loading(self.database, [], self.tables.targets()).run(point.read)
                others = list(self.tables.load(one for one in point.records() if self._is_wanted(one[0], one[1])))
            self.database.bad_row_note.unlink(missing_ok=True)
            if point.checkpoint is not None and point.checkpoint.is_rebuilt:
                self.database.purge()
        else:
            others = [one for one in point.records(with_rows=False) if self._is_wanted(one[0], one[1])]
            self._take(point, [self._wanted(*one) for one in taken], cache_bytes)
        others += self._read_dropped_timers(point, others)
        self.tables.begin(self.checkpoints.number)
        if self.budget.was_full or self.checkpoints.inherits_pieces:
            self.tables.cut_lists()
        return others

    def _read_dropped_timers(self, point: RestorePoint, restored: list[SavedRows]) -> list[SavedRows]:
        """Return the timers of bolts that have lost `on_timer` but have holds, so that they can release those."""
        holding = {
            task for task, name, rows in restored if name == HOLDS and rows and not self._is_wanted(task, TIMERS)
        }
        if point.checkpoint is None or not point.is_savepoint or not holding:
            return []
        mapping = StateMapping(point.checkpoint, point.plan)
        had_timers = {mapping.component(name) for name, old in mapping.old.components.items() if _may_have_timers(old)}
        tasks = {task for task in holding if point.plan.component_of[task] in had_timers}
        if not tasks:  # otherwise all rows are read once more
            return []
        return [(task, name, rows) for task, name, rows in point.records() if name == TIMERS and task in tasks]

    def _take(self, point: RestorePoint, taken: list[PartAssignments], cache_bytes: int) -> None:
        """Take the rows of this worker's key groups as they are, and the files that have them."""
        loading = Loading(self.database, taken, self.tables.targets())
        if self.database.reuse() and loading.finds_tables():
            loading.run(point.read)
            self.has_stray_rows = True
        else:
            with self.database.rebuild(cache_bytes):
                loading.run(point.read)
        for part, assignments in taken:
            self.checkpoints.classes.inherit(part.classes)
            for assignment in assignments:
                self.tables.cached[assignment.to_task, assignment.to_table].rows.has_class_keys |= part.has_class_keys
        if (own := point.own_part()) is not None and self.chain.is_own(own):
            self.chain.continue_after(own)
        else:
            self.chain.inherit(taken, point.adopt)

    def _wanted(self, part: CheckpointPart, assignments: list[GroupAssignment]) -> PartAssignments:
        return PartAssignments(
            part, [assignment for assignment in assignments if self._is_wanted(assignment.to_task, assignment.to_table)]
        )

    def _is_wanted(self, task: int, name: str) -> bool:
        if name == TIMERS:  # new code may have no timers any more
            return task in self.bolts and self.bolts[task].fires_timers
        return task in self.checkpoints.tasks

    def step(self, now: float) -> bool:
        """Returns whether there is more to do at once. Raises StoreError if the database cannot be read any more."""
        if self.database.read_error is not None:
            raise self.database.read_error
        self.passes += 1
        is_saving = self.checkpoints.assignment.status in SAVING
        self.chain.may_compact = not (is_saving or self.checkpoints.is_copied)  # a pause is to send only changes
        if not self.chain.may_compact:
            self.preloaded_until = now + KEEP_PRELOADED_S
        if not self.chain.may_compact or not (self.tidying is None or self.tidying.done()):
            self.database.end_reading()  # or the log cannot be restarted, and grows
        elif self.has_stray_rows and now >= self.tidy_at and self.unstored is None:
            self._start_tidying(now)
        is_stored = self.unstored is not None and self._store(self.unstored, now)
        expires = not self.budget.holds_back and sum([expiry.expire_some() for expiry in self.tables.expiries]) > 0
        if expires:
            self.checkpoints.note_expiry()
        if is_stored or expires or self.budget.holds_back or self.passes % PASSES_PER_LOOK == 0:
            self.budget.enforce()
            if self.budget.was_full:
                self.tables.cut_lists()
            if self.budget.holds_back or self.held_time.held_since is not None:
                self._note_hold(now)
            if self.unstored is None and self.budget.wants_checkpoint:
                self.checkpoints.hurry()
        return expires

    def _note_hold(self, now: float) -> None:
        """Call it while the budget holds the bolts back, and once afterwards."""
        if self.held_time.held_since is None:
            tables = self.tables.cached.items()
            self.largest = max([(table.rows.row_bytes, place) for place, table in tables if table.rows.unstored])
        self.held_time.note(self.budget.holds_back, now)
        hold = self.describe_hold(now)
        # While checkpoints fail, that is the cause.
        if hold and self.largest and not self.has_reported_hold and not self.checkpoints.health.write_error:
            self.has_reported_hold = True
            self.checkpoints.report(self.largest[1][0], Notice(f"{hold.text}. {hold.cure}"), None)

    def describe_hold(self, now: float) -> BudgetHold | None:
        """Explain why the worker crawls, if its budget has lately held the bolts back for much of the time."""
        share = self.held_time.share(now)
        if share < CRAWLING_SHARE or self.largest is None:
            return None
        row_bytes, (task, table) = self.largest
        component = self.checkpoints.wiring.plan.component_of[task]
        state = f"the timers of `{component}`" if table == TIMERS else f"`{component}.{table.removeprefix(PIECES)}`"
        text = (
            f"The memory budget has held the bolts back for {100 * share:.0f}% of the last {LATELY_S:.0f} s. "
            f"The largest rows are in {state}, with about {row_bytes / 1000:,.1f} KB each"
        )
        cure = f"Raise topology.state.memory.mb from {self.budget_bytes >> 20}, or keep less state for each key"
        if self.checkpoints.wiring.plan.components[component].state_kinds.get(table) == "MapState":
            cure += ". A map on disk is rewritten whole, so put the entry's name into the grouping key"
        return BudgetHold(component, text, cure)

    def wakes_at(self, now: float) -> float:
        """When a failed write is retried, or there are more rows to delete."""
        retry_at = self.store_at if self.unstored is not None and self.storing is None else inf
        return min(retry_at, now + TIDY_S if self.has_stray_rows else inf)

    def _start_tidying(self, now: float) -> None:
        self.database.end_reading()
        self.tidying, self.tidy_at = self.thread.submit(self._tidy), now + TIDY_S
        if self.inline:
            self.tidying.result()

    def _tidy(self) -> None:
        """On the thread: delete some rows of the groups and states that this worker has lost, and restart the log."""
        with contextlib.suppress(StoreError):  # the next checkpoint reports a full disk
            if self.has_stray_rows:
                self.has_stray_rows = delete_stray_rows(self.database, DELETED_ROWS)
            else:
                self.database.restart_log()

    def _write(self, writes: Writes, number: int, keeps_preloaded: bool) -> None:
        """On the thread, which alone sets `has_stray_rows` once the worker runs."""
        self.has_stray_rows |= self.tables.store(writes, number, keeps_preloaded)

    def _confirmed(self) -> None:
        self.unstored, self.unstored_number, self.chain.writes = self.chain.writes, self.chain.number, []

    def _store(self, writes: Writes, now: float) -> bool:
        """Continue to write the confirmed checkpoint to the database. Returns whether it is there."""
        self.database.end_reading()  # so that later reads see it
        if self.storing is None and now >= self.store_at:
            self.storing = self.thread.submit(self._write, writes, self.unstored_number, now < self.preloaded_until)
            if not self.inline:
                self.storing.add_done_callback(lambda storing: self.checkpoints.wake())
        if self.storing is None or not (self.inline or self.storing.done()):
            return False
        storing, self.storing = self.storing, None
        try:
            storing.result()
        except StoreError as error:
            self.checkpoints.note_failed_write(error)
            self.store_at = now + RETRY_S
            return False
        self.unstored = None
        self.checkpoints.note_stored()
        self.tables.note_stored()
        self._start_tidying(now)  # the next checkpoint need not wait for that
        return True

    def close(self) -> None:
        self.thread.shutdown()
        self.database.close()


def _may_have_timers(bolt: ComponentPlan) -> bool:
    """Whether a bolt may have timers in event time."""
    return bolt.waits and bolt.may_get_late_rows and (bolt.basis is None or "on_timer" in bolt.basis.timers)
