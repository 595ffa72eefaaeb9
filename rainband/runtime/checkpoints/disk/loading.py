"""Brings the tables of a database to a checkpoint, key group by key group, without decoding a row.

    a group that the table holds at this checkpoint     stays as it is
    a group that it holds at an earlier one             gets the changes since then
    any other group                                     gets all its rows from the files

A restart, a deploy, a rescaling and the preloading for one are all the same to it. It may be killed at any moment.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from rainband.errors import StoreError
from rainband.records.checkpoints import CheckpointPart, DiskPart, GroupAssignment
from rainband.runtime.checkpoints.disk.database import BUSY_S, LoadedRange, StateDatabase
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable, create_table, delete_groups
from rainband.runtime.checkpoints.files import decode_block
from rainband.runtime.checkpoints.key_group_assignments import PartAssignments, runs_of_files
from rainband.runtime.checkpoints.pieces import bodies_in, head_of
from rainband.state.disk.stored import only_groups
from rainband.state.key_group_sets import flags_of, from_to, packed, unpacked

TRANSACTION_BYTES = 16 << 20
PRELOAD_BYTES = 1 << 20  # a running worker waits for each of these transactions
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
    assignment: GroupAssignment

    def is_origin_of(self, loaded: LoadedRange) -> bool:
        return (loaded.database, loaded.task, loaded.table) == (
            self.disk.database,
            self.assignment.task,
            self.assignment.table,
        )

    def continues(self, loaded: LoadedRange) -> bool:
        """Whether the files of the part have all changes that these rows lack, and the rows have no later ones."""
        return self.is_origin_of(loaded) and self.disk.base <= loaded.number and loaded.up_to <= self.part.number


class Loading:
    """Fills the `targets` with what they take. With a `loader`, it leaves the rows of the running worker alone."""

    def __init__(
        self, database: StateDatabase, taken: list[PartAssignments], targets: Mapping[Place, Target], loader: str = ""
    ) -> None:
        self.database = database
        self.targets = targets
        self.loader = loader
        self.sources: dict[Place, list[Source]] = {place: [] for place in targets}
        for part, assignments in taken:
            assert part.disk is not None
            for assignment in assignments:
                self.sources[assignment.to_task, assignment.to_table].append(Source(part, part.disk, assignment))
        self.missing: dict[tuple[str, int], PartAssignments] = {}  # by database, and the checkpoint that the rows have
        self.loaded_ranges: dict[int, list[LoadedRange]] = {}  # what it adds to each table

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
                others = [loaded for loaded in contents.loaded_ranges if self.loader and not loaded.loader]
                contents.loaded_ranges = others + self.loaded_ranges.get(number, [])
        for (_, number), (part, assignments) in self.missing.items():
            for indexes, found in runs_of_files(part, assignments):
                names = [part.files[index] for index in indexes if changes_in(part, index) > number]
                self._apply(bodies_in(names, read), found)
        with tables.transaction():
            self._check_ranges()
            for contents in tables.contents.tables.values():
                contents.loaded_ranges = [
                    replace(loaded, number=loaded.up_to) if loaded.loader == self.loader else loaded
                    for loaded in contents.loaded_ranges
                ]

    def _table_for(self, place: Place) -> int | None:
        """The table in which a task with the same index has had this state."""
        for number, contents in self.database.contents.tables.items():
            is_free = contents.index == self.targets[place].task_index and number not in self.loaded_ranges
            if is_free and any(
                one.is_origin_of(held) for one in self.sources[place] for held in contents.loaded_ranges
            ):
                return number
        return None

    def _prepare(self, stored: DatabaseTable, sources: list[Source]) -> None:
        """Decide what each group of a table lacks, and empty the groups whose rows are of no use."""
        before, self.loaded_ranges[stored.number] = stored.contents.loaded_ranges, []
        lacking = stored.groups
        for loaded in before if self.loader else ():
            lacking &= -1 if loaded.loader else ~unpacked(loaded.groups)
        for source in sources:
            for loaded in filter(source.continues, before):
                lacking &= ~self._add(stored, source, lacking & unpacked(loaded.groups), loaded.number)
        delete_groups(self.database, stored.number, lacking, -1)
        for source in sources:
            self._add(stored, source, lacking, NOTHING)

    def _add(self, stored: DatabaseTable, source: Source, groups: int, number: int) -> int:
        """Take those of the `groups` that the source has. They are at checkpoint `number`. Returns them."""
        part, disk, assignment = source
        groups &= unpacked(assignment.groups)
        if groups:
            loaded = LoadedRange(
                disk.database, assignment.task, assignment.table, packed(groups), number, part.number, self.loader
            )
            self.loaded_ranges[stored.number].append(loaded)
            missing = self.missing.setdefault((disk.database, number), PartAssignments(part, []))
            missing.assignments.append(replace(assignment, groups=loaded.groups))
        return groups

    def _apply(self, bodies: Iterable[bytes], assignments: Iterable[GroupAssignment]) -> None:
        receivers: dict[Place, list[tuple[DatabaseTable, int]]] = {}
        for assignment in assignments:
            stored = self.targets[assignment.to_task, assignment.to_table].stored
            receivers.setdefault((assignment.task, assignment.table), []).append((stored, unpacked(assignment.groups)))
        for batch in batches(bodies, PRELOAD_BYTES if self.loader else TRANSACTION_BYTES):
            with self.database.transaction():
                self._check_ranges()
                for body in batch:
                    load_record(body, receivers)
            if self.loader:
                threading.Event().wait(BUSY_S)  # the worker's turn

    def _check_ranges(self) -> None:
        tables = self.database.contents.tables
        for number, loaded_ranges in self.loaded_ranges.items():
            if loaded_ranges and (number not in tables or loaded_ranges[0] not in tables[number].loaded_ranges):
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
