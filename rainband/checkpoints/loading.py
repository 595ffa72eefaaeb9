"""Brings the tables of a database to a checkpoint, key group by key group, without decoding a row.

    a group that the table holds at this checkpoint     stays as it is
    a group that it holds at an earlier one             gets the changes since then
    any other group                                     gets all its rows from the files

A restart, a deploy, a rescaling and the loading ahead of one are all the same to it. It may be killed at any moment.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from rainband.checkpoints.assignments import PartShares, runs_of_files
from rainband.checkpoints.database import BUSY_S, Holding, StateDatabase
from rainband.checkpoints.database_tables import DatabaseTable, create_table, delete_groups
from rainband.checkpoints.files import decode_block
from rainband.checkpoints.pieces import bodies_in, head_of
from rainband.errors import StoreError
from rainband.records.checkpoints import CheckpointPart, DiskPart, Share
from rainband.state.disk.stored import only_groups
from rainband.state.groups import flags_of, from_to, packed, unpacked

TRANSACTION_BYTES = 16 << 20
GUEST_BYTES = 1 << 20  # a running worker waits for each of these transactions
NOTHING = -1

Place = tuple[int, str]
"""A task and one of its tables."""


class Target(NamedTuple):
    """A table of the task with this `index` in its component."""

    task_index: int
    stored: DatabaseTable


class Source(NamedTuple):
    part: CheckpointPart
    disk: DiskPart
    share: Share

    def is_origin_of(self, holding: Holding) -> bool:
        return (holding.database, holding.task, holding.table) == (
            self.disk.database,
            self.share.task,
            self.share.table,
        )

    def continues(self, holding: Holding) -> bool:
        """Whether the files of the part have all changes that these rows lack, and the rows have no later ones."""
        return self.is_origin_of(holding) and self.disk.base <= holding.number and holding.up_to <= self.part.number


class Loading:
    """Fills the `targets` with what they take. With a `loader`, it leaves the rows of the running worker alone."""

    def __init__(
        self, database: StateDatabase, taken: list[PartShares], targets: Mapping[Place, Target], loader: str = ""
    ) -> None:
        self.database = database
        self.targets = targets
        self.loader = loader
        self.sources: dict[Place, list[Source]] = {place: [] for place in targets}
        for part, shares in taken:
            assert part.disk is not None
            for share in shares:
                self.sources[share.to_task, share.to_table].append(Source(part, part.disk, share))
        self.missing: dict[tuple[str, int], PartShares] = {}  # by database, and the checkpoint that the rows have
        self.holdings: dict[int, list[Holding]] = {}  # what it adds to each table

    def finds_tables(self) -> bool:
        """Whether the open database has anything of use."""
        return any(self._table_for(place) is not None for place in self.targets)

    def run(self, read: Callable[[str], bytes]) -> None:
        """Raises StoreError."""
        tables = self.database
        with tables.transaction():
            for place, target in self.targets.items():
                number = self._table_for(place)
                target.stored.open(create_table(tables, target.task_index) if number is None else number)
                self._prepare(target.stored, self.sources[place])
            for number, contents in tables.contents.tables.items():
                others = [holding for holding in contents.holdings if self.loader and not holding.loader]
                contents.holdings = others + self.holdings.get(number, [])
        for (_, number), (part, shares) in self.missing.items():
            for indexes, found in runs_of_files(part, shares):
                names = [part.files[index] for index in indexes if changes_in(part, index) > number]
                self._apply(bodies_in(names, read), found)
        with tables.transaction():
            self._check_holdings()
            for contents in tables.contents.tables.values():
                contents.holdings = [
                    replace(holding, number=holding.up_to) if holding.loader == self.loader else holding
                    for holding in contents.holdings
                ]

    def _table_for(self, place: Place) -> int | None:
        """The table in which a task with the same index has had this state."""
        for number, contents in self.database.contents.tables.items():
            is_free = contents.index == self.targets[place].task_index and number not in self.holdings
            if is_free and any(one.is_origin_of(held) for one in self.sources[place] for held in contents.holdings):
                return number
        return None

    def _prepare(self, stored: DatabaseTable, sources: list[Source]) -> None:
        """Decide what each group of a table lacks, and empty the groups whose rows are of no use."""
        before, self.holdings[stored.number] = stored.contents.holdings, []
        lacking = stored.groups
        for holding in before if self.loader else ():
            lacking &= -1 if holding.loader else ~unpacked(holding.groups)
        for source in sources:
            for holding in filter(source.continues, before):
                lacking &= ~self._add(stored, source, lacking & unpacked(holding.groups), holding.number)
        delete_groups(self.database, stored.number, lacking, -1)
        for source in sources:
            self._add(stored, source, lacking, NOTHING)

    def _add(self, stored: DatabaseTable, source: Source, groups: int, number: int) -> int:
        """Take those of the `groups` that the source has. They are at checkpoint `number`. Returns them."""
        part, disk, share = source
        groups &= unpacked(share.groups)
        if groups:
            holding = Holding(disk.database, share.task, share.table, packed(groups), number, part.number, self.loader)
            self.holdings[stored.number].append(holding)
            missing = self.missing.setdefault((disk.database, number), PartShares(part, []))
            missing.shares.append(replace(share, groups=holding.groups))
        return groups

    def _apply(self, bodies: Iterable[bytes], shares: Iterable[Share]) -> None:
        receivers: dict[Place, list[tuple[DatabaseTable, int]]] = {}
        for share in shares:
            stored = self.targets[share.to_task, share.to_table].stored
            receivers.setdefault((share.task, share.table), []).append((stored, unpacked(share.groups)))
        for batch in batches(bodies, GUEST_BYTES if self.loader else TRANSACTION_BYTES):
            with self.database.transaction():
                self._check_holdings()
                for body in batch:
                    load_record(body, receivers)
            if self.loader:
                threading.Event().wait(BUSY_S)  # the worker's turn

    def _check_holdings(self) -> None:
        tables = self.database.contents.tables
        for number, holdings in self.holdings.items():
            if holdings and (number not in tables or holdings[0] not in tables[number].holdings):
                raise StoreError(f"another process has taken over {self.database.path}")


def load_record(body: bytes, receivers: Mapping[Place, list[tuple[DatabaseTable, int]]]) -> None:
    head = head_of(body)
    assert head is not None
    span = from_to(head.first, head.last)
    for stored, groups in receivers.get((head.task, head.table), ()):
        if groups & span:
            block = decode_block(body, head)
            stored.load(block if groups & span == span else only_groups(block, flags_of(groups)))


def changes_in(part: CheckpointPart, index: int) -> int:
    """The checkpoint whose changes a file has, or 0."""
    assert part.disk is not None
    at = index - part.disk.rest_from + len(part.disk.numbers)
    return part.disk.numbers[at] if at >= 0 else 0


def batches(bodies: Iterable[bytes], limit: int) -> Iterator[list[bytes]]:
    batch, size = [], 0
    for body in filter(None, bodies):
        batch.append(body)
        size += len(body)
        if size >= limit:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch
