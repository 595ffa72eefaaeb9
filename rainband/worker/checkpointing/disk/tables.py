"""Connects the keyed tables of a worker's tasks to its database."""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple

from rainband.runtime.checkpoints.disk.database import LoadedRange, StateDatabase
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable
from rainband.runtime.checkpoints.disk.loading import Place, Target
from rainband.runtime.checkpoints.files import SavedRows, encode_block
from rainband.runtime.checkpoints.key_group_assignments import allows_pieces
from rainband.runtime.checkpoints.snapshot import rows_at_once
from rainband.state.backend.collections import ListTable
from rainband.state.backend.tables import FOREVER, SavedPart
from rainband.state.backend.timers import Timers
from rainband.state.disk.cached_rows import CachedRows
from rainband.state.disk.changes import Changes
from rainband.state.disk.due_rows import Expiry, StoredTimerQueue
from rainband.state.disk.long_lists import Pieces
from rainband.state.disk.stored import Block, RowIds, rows_in
from rainband.state.key_group_sets import flags_of, group_count, groups_by_task, packed
from rainband.state.keys import PIECES, TIMERS
from rainband.state.pickles import Reducers
from rainband.topology.plan import Plan
from rainband.worker.bolts.stateful.processor import TransactionProcessor

RECORD_BYTES = 256 << 10
LIST_PIECE_BYTES = 8 << 10  # in memory
TRANSACTION_ROWS = 1 << 15  # each may add a page to SQLite's log, and every read slows down as that log grows

Writes = list[tuple[DatabaseTable, Block]]


class DiskTable(NamedTuple):
    rows: CachedRows
    stored: DatabaseTable
    task_index: int


class CopyPosition(NamedTuple):
    """How far a copy of the whole database has come."""

    table: int = 0
    row_id: int = 0


class DiskTables:
    """`cached` has keyed state, the pieces of its long lists, and timers.

    `name` is that of the database in the checkpoints of this worker. Each restore takes a new name, because the
    checkpoints after a return to an earlier one are another history.
    """

    def __init__(
        self, database: StateDatabase, bolts: Mapping[int, TransactionProcessor], plan: Plan, reducers: Reducers
    ) -> None:
        self.database = database
        self.reducers = reducers
        self.name = secrets.token_hex(8)
        self.number = 0  # the checkpoint that the database has
        self.cached: dict[Place, DiskTable] = {}
        self.expiries: list[Expiry] = []
        self.unused_pieces: list[Pieces] = []
        for task, bolt in sorted(bolts.items()):
            component = plan.components[plan.component_of[task]]
            index = task - plan.tasks[component.id].start
            groups = groups_by_task(component)[index]
            homes = homes_of(groups, group_count(component))
            keyed: dict[str, SavedPart] = {name: table for name, table in bolt.state.tables.items() if not table.shared}
            for name, part in {TIMERS: bolt.state.timers, **keyed}.items():
                stored, is_timers = DatabaseTable(database, groups), name == TIMERS
                ids = RowIds(homes, bolt.emitter.call.has_records, bolt.emitter.call.bare, is_timers)
                rows = part.rows = CachedRows(
                    part, stored, ids, is_timers or part.rows.is_dated, partial(next_rows, bolt)
                )
                self.cached[task, name] = DiskTable(rows, stored, index)
                if is_timers:
                    bolt.state.timers.queue = StoredTimerQueue(rows)
                    if bolt.state.timers.lookahead is not None:
                        bolt.state.timers.lookahead.queue = StoredTimerQueue(rows)
                elif bolt.state.tables[name].ttl_s != FOREVER:
                    self.expiries.append(Expiry(bolt.state.tables[name], rows))
                if isinstance(part, ListTable) and allows_pieces(component, name):
                    stored = DatabaseTable(database, groups)
                    pieces = Pieces(part.call, ids, stored)
                    part.pieces = bolt.state.parts[PIECES + name] = pieces
                    self.cached[task, PIECES + name] = DiskTable(pieces.cache, stored, index)
                    self.unused_pieces.append(pieces)

    def cut_lists(self) -> None:
        """From now on, store long lists in pieces. As long as they fit in the budget, whole ones are faster."""
        while self.unused_pieces:
            self.unused_pieces.pop().begin_cutting(LIST_PIECE_BYTES)

    # From a checkpoint

    def targets(self) -> dict[Place, Target]:
        return {place: Target(table.task_index, table.stored) for place, table in self.cached.items()}

    def load(self, records: Iterable[SavedRows]) -> Iterator[SavedRows]:
        """Put decoded rows into the database. Yields the records of other parts."""
        for task, name, rows in records:
            if (table := self.cached.get((task, name))) is None:
                yield task, name, rows
                continue
            changes, part = Changes(table.rows, self.reducers), table.rows.part
            changes.add([numbered(row, part) for row in rows] if isinstance(part, Timers) else rows)
            for block in changes.blocks():
                table.stored.load(block)

    def begin(self, number: int) -> None:
        """The tables have the rows of checkpoint `number`, and belong to this worker from now on."""
        expiring = [expiry.rows for expiry in self.expiries]
        with self.database.transaction():
            self.number = number
            self._note_loaded(number, number)  # the ranges of the checkpoint stay: another restore from it may follow
            for rows, stored, _ in self.cached.values():
                rows.size = stored.size()
                rows.has_all = rows.size == 0
                if rows in expiring:
                    stored.date_all()
                elif isinstance(rows.part, Timers):
                    rows.part.number = int(stored.contents.last_rank)

    def _note_loaded(self, number: int, up_to: int) -> None:
        for place, (_, stored, _) in self.cached.items():
            stored.contents.loaded_ranges.append(LoadedRange(self.name, *place, packed(stored.groups), number, up_to))

    # To a checkpoint

    def all_records(self, position: CopyPosition) -> Iterator[tuple[bytes, CopyPosition]]:
        """The rows of the database from `position` on, as they are stored. Each record has the position after it."""
        start = position.row_id
        for index, (place, table) in list(enumerate(self.cached.items()))[position.table :]:
            while (found := table.stored.rows_from(start, RECORD_BYTES))[0].values:
                block, start = found
                yield encode_block(*place, block), CopyPosition(index, start)
            start = 0

    def changed_records(self, writes: Writes) -> Iterator[bytes | None]:
        """The changes at the last snapshot, as in `Snapshot.changed_records`. `writes` gets them too."""
        for place, (rows, stored, _) in self.cached.items():
            changes = Changes(rows, self.reducers)
            while (columns := rows.take(rows_at_once(rows)))[0]:
                changes.add_columns(columns)
                yield None
            for block in changes.blocks():
                writes.append((stored, block))
                for some in in_records(block):
                    yield encode_block(*place, some)
                    yield None

    def store(self, writes: Writes, number: int, keeps_preloaded: bool) -> bool:
        """Write the confirmed checkpoint `number` to the database. May run on another thread. Raises StoreError.

        Returns whether it has given up rows that were preloaded. The caller restarts the log.
        """
        batches, has_preloaded = in_batches(writes), False
        for batch in batches:
            is_last = batch is batches[-1]
            with self.database.transaction(restarts_log=not is_last):
                for stored, block in batch:
                    stored.write(block)
                for contents in self.database.contents.tables.values():
                    preloaded = [loaded for loaded in contents.loaded_ranges if loaded.loader]
                    contents.loaded_ranges = preloaded if keeps_preloaded else []
                    has_preloaded |= bool(preloaded)
                self._note_loaded(number if is_last else self.number, number)
        self.number = number
        return has_preloaded and not keeps_preloaded

    def note_stored(self) -> None:
        for table in self.cached.values():
            table.rows.note_stored()
        for expiry in self.expiries:
            expiry.rewind()


def homes_of(groups: int, count: int) -> list[int]:
    """See `RowIds`."""
    flags = flags_of(groups).ljust(count, b"0")
    first = max(0, flags.find(b"1"))
    return [group if flag == ord("1") else first for group, flag in enumerate(flags)]


def in_records(block: Block) -> Iterator[Block]:
    """Split a block, so that a reader can skip most of the groups that it does not need."""
    rows = rows_in(block)
    return split(block, max(1, RECORD_BYTES * len(rows) // sum(map(len, rows))))


def in_batches(writes: Writes) -> list[Writes]:
    """At least one batch, each of about TRANSACTION_ROWS rows."""
    batches: list[Writes] = [[]]
    rows = 0
    for stored, block in writes:
        for some in split(block, TRANSACTION_ROWS):
            if rows >= TRANSACTION_ROWS:
                batches.append([])
                rows = 0
            batches[-1].append((stored, some))
            rows += len(some.values) // some.width
    return batches


def split(block: Block, rows: int) -> Iterator[Block]:
    for start in range(0, len(block.values), rows * block.width):
        yield block._replace(values=block.values[start : start + rows * block.width])


def next_rows(bolt: TransactionProcessor, row: object, limit: int) -> list[object]:
    """Guess that the next calls use a table as the current one does: the row of their key, or a record of it."""
    queue = bolt.state.timers.queue
    assert isinstance(queue, StoredTimerQueue)
    if timers := queue.upcoming(bolt.time.input_watermark, limit):  # the timer of a window has the name of its record
        return [key for key, _ in timers] if row == bolt.emitter.call.key else timers
    if row == bolt.emitter.call.key:
        return bolt.next_keys(limit)
    if isinstance(row, tuple) and len(row) == 2 and row[0] == bolt.emitter.call.key:
        return [(key, row[1]) for key in bolt.next_keys(limit)]
    return []


def numbered(row: Any, timers: Timers) -> Any:
    """Timers of the same time fire by their numbers. Those that were saved from memory have only their order."""
    if len(row) == 2:
        row = (*row, float(timers.number + 1))
    if len(row) == 3:
        timers.number = max(timers.number, int(row[2]))
    return row
