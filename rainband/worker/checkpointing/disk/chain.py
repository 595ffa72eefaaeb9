"""The state files of a worker whose rows are on disk. Each checkpoint has up to three:

    a slice of the database    only during a compaction, which copies it bit by bit and so replaces all older files
    the changes                everything that the database lacks, so a restart on the same slot needs no older rows
    the rest                   positions, watermarks, tuples, shared state and letters, in an ordinary short chain

A worker that starts inherits the files with its rows, so its first checkpoint has only changes too.

An old file may be damaged without anybody noticing, because restarts use the database. The supervisor finds that out
before the file becomes part of a savepoint. Then the chain is written anew from the database.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import chain, dropwhile
from pathlib import PurePath

from rainband.errors import StoreError
from rainband.records.checkpoints import Checkpoint, CheckpointPart, DiskPart, Inherited
from rainband.runtime.checkpoints.file_chain import FileChain, SmallFile, Step
from rainband.runtime.checkpoints.key_group_assignments import PartAssignments, runs_of_files
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.worker.checkpointing.disk.tables import CopyPosition, DiskTables, Writes

COMPACT_ABOVE = 1.5  # times the size of the database
COMPACTION_PACE = 4  # times the size of the changes
SLICE_BYTES = 4 << 20  # at least
HURRIED_SLICES = 12  # at most, in one checkpoint
FILE_BYTES = 64 << 10  # what one more file counts as, since each heartbeat names them all
COPY_BYTES = 60 << 20  # in each file of the copy with which a chain begins

Adopt = Callable[[str, str], int]
"""Stores a file of the restored checkpoint under a new name, and returns its size. Raises StoreError."""


def slice_bytes(changed: int, excess: float) -> int:
    """How much of the database a checkpoint copies, if the chain was too long by `excess` when the compaction began.

    A deploy aborts a compaction, whose slices stay in the chain. So the next one hurries, or the chain of a topology
    that is deployed often would grow for ever.
    """
    return int(max(SLICE_BYTES, COMPACTION_PACE * changed, min(excess / 2, HURRIED_SLICES * SLICE_BYTES)))


@dataclass
class RowFiles:
    """Pieces with rows, each with the checkpoint whose changes it has. See `DiskPart`."""

    base: int
    pieces: list[tuple[str, int]] = field(default_factory=list)
    size: int = 0
    inherited: tuple[Inherited, ...] = ()
    small: list[SmallFile] = field(default_factory=list)
    compaction: CopyPosition | None = None
    before_compaction: tuple[int, int, int] = (0, 0, 0)  # the pieces and bytes that it replaces, and the base after it

    def add(self, names: Iterable[str], number: int, size: int) -> None:
        self.pieces = self.pieces + [(name, number) for name in names]
        self.size += size


class DiskChain(FileChain):
    """`writes` are what the database gets if the last checkpoint is confirmed."""

    def __init__(self, plain: FileChain, start: Checkpoint | None, tables: DiskTables) -> None:
        super().__init__(plain.prefix, plain.generation, start, plain.chain_length)
        self.tables = tables
        self.rows = RowFiles(self.number)
        self.writes: Writes = []
        self.changed_bytes = 0
        self.may_compact = True
        self.since_slice = 0.0  # in usual intervals. A fast pace does not compact any faster
        self.copy_from: CopyPosition | None = CopyPosition()  # None once the chain has all rows
        self.progress = 0  # the steps of copies, for which a savepoint waits

    @property
    def files(self) -> list[str]:
        return [name for name, _ in self.rows.pieces] + self.names

    # The restore

    def is_own(self, part: CheckpointPart) -> bool:
        """Whether a worker on this slot has written the part. The state directory may have moved since."""
        return PurePath(part.files[-1]).name.startswith(PurePath(self.prefix).name)

    def continue_after(self, part: CheckpointPart) -> None:
        """The same tasks continue with their own files."""
        assert part.disk is not None
        self.rows.add(part.files[: part.disk.rest_from], 0, part.disk.chain_bytes)
        self.rows.inherited, self.copy_from = part.disk.inherited, None

    def inherit(self, taken: list[PartAssignments], adopt: Adopt) -> None:
        """Begin with the files of other tasks. If they cannot be had, the first checkpoint copies the database."""
        rows, runs = RowFiles(self.number), list[Inherited]()
        for part, assignments in taken:
            for indexes, found in runs_of_files(part, assignments):
                for index in indexes:
                    name = f"{self.name}-from{len(rows.pieces)}"
                    try:
                        rows.add([name], 0, adopt(part.files[index], name))
                    except StoreError:
                        return
                if runs and set(runs[-1].shares) == set(found):
                    runs[-1] = Inherited(runs[-1].files + len(indexes), found)
                elif indexes:
                    runs.append(Inherited(len(indexes), found))
        self.rows, self.copy_from = replace(rows, inherited=tuple(runs)), None

    # Checkpoints

    def starts_over(self, is_new_chain: bool) -> bool:
        return self.bytes_whole < FILE_BYTES or super().starts_over(is_new_chain)

    def steps(self, snapshot: Snapshot) -> Iterator[Step]:
        if any(name in self.damaged for name, _ in self.rows.pieces):
            self.rows, self.copy_from = RowFiles(self.tables.number), CopyPosition()
        # This takes as long as the state is large. If the checkpoint is given up meanwhile, the next continues it.
        while self.copy_from is not None:
            self.copy_from = yield from self._slice(self.rows, f"{self.name}-copy", self.copy_from, COPY_BYTES)
            self.progress += 1
        # A checkpoint may be given up at any step. So the chain changes only after the last one.
        rows, self.writes = replace(self.rows), []
        self.since_slice += self.share
        if self.may_compact and self.since_slice >= 1.0:
            self.since_slice = 0.0
            yield from self._compact(rows)
        yield from self._changes(rows)
        yield from super().steps(snapshot)
        numbers = tuple(dropwhile((0).__eq__, [number for _, number in rows.pieces]))
        self.disk = DiskPart(self.tables.name, rows.base, 0, len(rows.pieces), rows.size, numbers, rows.inherited)
        self.rows = rows

    def _compact(self, rows: RowFiles) -> Iterator[Step]:
        limit = COMPACT_ABOVE * self.tables.database.used_bytes() + SLICE_BYTES
        if rows.compaction is None and self.disk is not None and rows.size + FILE_BYTES * len(rows.pieces) > limit:
            rows.compaction, rows.before_compaction = CopyPosition(), (len(rows.pieces), rows.size, self.tables.number)
        if rows.compaction is not None:
            size = slice_bytes(int(self.changed_bytes / self.share), rows.before_compaction[1] - limit)
            rows.compaction = yield from self._slice(rows, f"{self.name}.slice", rows.compaction, size)
            if rows.compaction is None:
                pieces, size, rows.base = rows.before_compaction
                rows.pieces, rows.size, rows.inherited = rows.pieces[pieces:], rows.size - size, ()

    def _slice(
        self, rows: RowFiles, name: str, start: CopyPosition, size: int
    ) -> Generator[Step, None, CopyPosition | None]:
        """Add a slice to `rows`. Returns where the next one begins, or None if the database has no more."""
        end, before = None, self.size

        def records() -> Iterable[bytes | None]:
            nonlocal end
            for record, after in self.tables.all_records(start):
                yield from (record, None)
                if self.size >= before + size:
                    end = after
                    return

        pieces = yield from self.in_pieces(f"{name}{len(rows.pieces)}", records())
        rows.add(pieces, 0, self.size - before)
        rows.small = []
        return end

    def _changes(self, rows: RowFiles) -> Iterator[Step]:
        records, self.changed_bytes = self.tables.changed_records(self.writes), 0
        for first in records:
            if first is None:
                yield None
                continue
            added = yield from self.extension(f"{self.name}.changes", rows.small, chain([first], records))
            rows.pieces, rows.small = rows.pieces[: len(rows.pieces) - added.replaces], added.small
            rows.add(added.pieces, self.number, added.size)
            self.changed_bytes = added.size
