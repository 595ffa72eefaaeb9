"""The state of one worker on disk: its start from a checkpoint, and what each pass of the loop does for it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from rainband.cluster.state_database import StateDatabase
from rainband.errors import StoreError
from rainband.records.checkpoints import Checkpoint
from rainband.records.placement import TopologyStatus
from rainband.state.files import TIMERS, SavedRows
from rainband.worker.checkpoints import WorkerCheckpoints
from rainband.worker.storage.budget import MemoryBudget
from rainband.worker.storage.disk_chain import DiskChain
from rainband.worker.storage.disk_tables import DiskTables, Writes
from rainband.worker.tasks.stateful import StatefulTask

ROWS_SHARE = 0.65  # the rest is for SQLite's pages, and for the changes while they are written
PAGES_SHARE = 1 / 16  # for each of the two connections
REBUILD_SHARE = 0.5  # for pages, while no rows are cached
PASSES_PER_LOOK = 4
RETRY_S = 1.0
SAVING = (TopologyStatus.SAVING, TopologyStatus.REBALANCING)


class DiskState:
    """Takes over the tables of the `bolts`. With `inline`, no thread writes while the loop runs."""

    def __init__(
        self,
        checkpoints: WorkerCheckpoints,
        bolts: Mapping[int, StatefulTask],
        path: Path,
        budget_bytes: int,
        inline: bool,
    ) -> None:
        self.checkpoints = checkpoints
        self.bolts = bolts
        self.database = StateDatabase(path, int(PAGES_SHARE * budget_bytes))
        self.budget_bytes = budget_bytes
        self.tables = DiskTables(self.database, self.bolts)
        caches = [table.rows for table in self.tables.cached.values()]
        self.budget = MemoryBudget(ROWS_SHARE * budget_bytes, caches, list(self.bolts.values()))
        assignment = checkpoints.assignment
        self.chain = DiskChain(checkpoints.chain.prefix, assignment.generation, assignment.checkpoint, self.tables)
        checkpoints.chain, checkpoints.on_confirmed = self.chain, self._confirmed
        self.inline = inline
        self.thread = ThreadPoolExecutor(1, "rainband-disk")
        self.unstored: Writes | None = None
        self.storing: Future[None] | None = None
        self.store_at = 0.0
        self.passes = 0
        self.is_saving = False

    def restore(self, records_of: Callable[[Checkpoint | None], Iterable[SavedRows]]) -> Iterator[SavedRows]:
        """Bring the database to the checkpoint. Yields the records that the tasks restore themselves."""
        checkpoint = self.checkpoints.assignment.checkpoint
        reused = self.tables.reuse(checkpoint, tuple(sorted(self.checkpoints.tasks)))
        if reused is not None:
            part, checkpoint = reused
            self.chain.continue_after(part)
        cache_bytes = int(REBUILD_SHARE * self.budget_bytes)
        with self.database.rebuild(cache_bytes) if reused is None else self.database.transaction():
            others = list(self.tables.load(filter(self._is_wanted, records_of(checkpoint))))
        yield from self.tables.resident_records()
        yield from others

    def _is_wanted(self, record: SavedRows) -> bool:
        task, name, _ = record
        if name == TIMERS:  # new code may have no timers any more
            return task in self.bolts and self.bolts[task].on_timer is not None
        return task in self.checkpoints.tasks

    def step(self, now: float) -> bool:
        """Returns whether there is more to do at once. Raises StoreError if the database cannot be read any more."""
        if self.database.read_error is not None:
            raise self.database.read_error
        self.passes += 1
        was_saving, self.is_saving = self.is_saving, self.checkpoints.assignment.status in SAVING
        if self.is_saving and not was_saving and not self.checkpoints.is_copied:
            self.chain.check(self.checkpoints.files.read)
        is_stored = self.unstored is not None and self._store(self.unstored, now)
        expires = not self.budget.holds_back and sum([expiry.expire_some() for expiry in self.tables.expiries]) > 0
        if expires:
            self.checkpoints.other_work += 1
        if is_stored or expires or self.budget.holds_back or self.passes % PASSES_PER_LOOK == 0:
            self.budget.enforce()
            if self.unstored is None and self.budget.wants_checkpoint:
                self.checkpoints.hurry()
        return expires

    def _confirmed(self) -> None:
        self.unstored, self.chain.writes = self.chain.writes, {}
        contents = self.database.contents
        contents.number, contents.counts = self.chain.number, self.chain.counts
        self.checkpoints.waits_for_disk = True

    def _store(self, writes: Writes, now: float) -> bool:
        """Continue to write the confirmed checkpoint to the database. Returns whether it is there."""
        self.database.end_reading()  # the writer waits for that
        if self.storing is None and now >= self.store_at:
            self.storing = self.thread.submit(self.tables.store, writes)
        if self.storing is None or not (self.inline or self.storing.done()):
            return False
        storing, self.storing = self.storing, None
        try:
            storing.result()
        except StoreError as error:
            self.checkpoints.note_failed_write(error)
            self.store_at = now + RETRY_S
            return False
        self.unstored, self.checkpoints.waits_for_disk = None, False
        self.checkpoints.note_good_write()
        self.tables.note_stored()
        return True

    def close(self) -> None:
        self.thread.shutdown()
        self.database.close()
