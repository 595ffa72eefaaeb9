"""Decides what the state files of one worker contain, and which of them are still needed.

A chain begins with a file that has all rows. Each later file has what changed since the one before it.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from itertools import chain
from typing import NamedTuple

from rainband.checkpoints.pieces import LAST, MORE, NEXT
from rainband.checkpoints.snapshot import Snapshot
from rainband.records.checkpoints import FILES_MAX, Checkpoint, DiskPart, chain_number

PIECE_BYTES = 8 << 20
SMALL_FILES = 16
SMALL_BYTES = 4 << 20
TRICKLE_BYTES = 512 << 10  # in one checkpoint

Step = tuple[str, bytes] | None
"""A piece to store before the next step, with its name. None after a step that has only copied rows."""

Records = Iterable[bytes | None]
"""After each None the worker should do its other work."""


class SmallFile(NamedTuple):
    """One of the last files of a chain. Its `changes` are merged into a later file, so that chains have few files."""

    pieces: int
    changes: bytes


class Extension(NamedTuple):
    """A new file of a chain. It replaces so many of the last pieces, and adds `size` bytes."""

    pieces: list[str]
    replaces: int
    size: int
    small: list[SmallFile]


def unmerged(sizes: list[int]) -> int:
    """How many of the small files stay. One that is much larger than all after it is not written again for them."""
    if sum(sizes) >= SMALL_BYTES:
        return 0
    if len(sizes) < SMALL_FILES:
        return len(sizes)
    return next((at for at in range(SMALL_FILES // 2) if sizes[at] <= sum(sizes[at + 1 :])), SMALL_FILES // 2)


class FileChain:
    """`names` are the pieces of its files, oldest first. They begin with `prefix`. `size` is that of the last part.

    At a fast pace, a checkpoint counts only as its `share` of the usual interval. So all rows are copied no more often
    per second than at that interval. `age` is the sum of the shares since the chain began.
    """

    def __init__(self, prefix: str, generation: int, start: Checkpoint | None, chain_length: int = FILES_MAX) -> None:
        self.prefix = prefix
        self.generation = generation
        self.chain_length = chain_length
        self.number = start.number if start is not None else 0
        self.names: list[str] = []
        self.newest_pieces = 0
        self.small: list[SmallFile] = []
        self.confirmed: list[str] = []
        self.last_chain: list[str] = []  # becomes `spare` once a checkpoint of the new chain is complete
        parts = start.parts if start is not None else ()
        self.spare = [name for part in parts for name in part.files]  # read if a newer file is damaged
        self.damaged: set[str] = set()  # no later checkpoint may have these files
        self.disk: DiskPart | None = None
        self.size = self.bytes_whole = self.bytes_since = 0
        self.share = 1.0
        self.age = self.bytes_counted = 0.0
        self.is_ended = False

    @property
    def files(self) -> list[str]:
        """All pieces of the last part."""
        return self.names

    @property
    def name(self) -> str:
        """The name of the file that is being written. Its other pieces add a dot and more to it."""
        return f"{self.prefix}{self.generation}-{self.number}"

    @property
    def total_bytes(self) -> int:
        """About the size of all its files."""
        return self.bytes_whole + self.bytes_since + (0 if self.disk is None else self.disk.chain_bytes)

    def begin(self, number: int, share: float = 1.0) -> bool:
        """Begin the file of checkpoint `number`. Returns whether it must have all rows."""
        is_new_chain = self._begins_chain(number)
        self.share, self.is_ended = share, False
        self.age = 1.0 if is_new_chain else self.age + share
        if is_new_chain:
            self.last_chain = [*self.confirmed, *self.files] if self.confirmed or self.names else []
        if self.starts_over(is_new_chain) or not self.damaged.isdisjoint(self.names):
            self.names = []
        self.number, self.size = number, 0
        return not self.names

    def _begins_chain(self, number: int) -> bool:
        return self.is_ended or chain_number(number, self.chain_length) != chain_number(self.number, self.chain_length)

    @property
    def should_end(self) -> bool:
        """Whether the next checkpoint should begin a new chain, because of its number or the age of this one."""
        return self.age >= FILES_MAX or self._begins_chain(self.number + 1)

    def end_after(self, number: int) -> None:
        """Let the next checkpoint begin a new chain, which may go on until the numbers have doubled.

        Each part reports the length, from which a Nimbus of any release can tell where the chain begins.
        """
        self.chain_length, self.is_ended = number + 1, True

    def starts_over(self, is_new_chain: bool) -> bool:
        # Files with changes save writing, but a restart must read them all, and a damaged one spoils its whole chain.
        return is_new_chain or self.bytes_counted > self.bytes_whole

    def steps(self, snapshot: Snapshot) -> Iterator[Step]:
        """Write the file of `snapshot`. After the last step it belongs to the chain."""
        small = self.small if self.names and self.chain_length > FILES_MAX else []  # or the chain ends soon enough
        added = yield from self.extension(self.name, small, snapshot.changed_records(), snapshot.other_records())
        if self.names:
            self.bytes_since, self.small = self.bytes_since + added.size, added.small
            # The files of a fast pace repeat the same hot keys, which one file per interval would have only once.
            self.bytes_counted += added.size * (self.share if added.size < TRICKLE_BYTES else 1.0)
        else:
            self.bytes_whole, self.bytes_since, self.bytes_counted, self.small = added.size, 0, 0.0, []
        self.names = self.names[: len(self.names) - added.replaces] + added.pieces
        self.newest_pieces = len(added.pieces)

    def extension(
        self, name: str, small: list[SmallFile], changes: Records, others: Records = ()
    ) -> Generator[Step, None, Extension]:
        """Write a file with `changes`, and with `others`, which only the newest file needs."""
        left = unmerged([len(file.changes) for file in small])
        small, merged = small[:left], small[left:]
        earlier = [file.changes for file in merged if file.changes]
        start, kept, kept_bytes = self.size + sum(map(len, earlier)), [], 0

        def noted() -> Iterator[bytes | None]:
            nonlocal kept_bytes
            for record in chain(earlier, changes):
                kept_bytes += len(record or b"")
                if record is not None and kept_bytes < SMALL_BYTES:
                    kept.append(record)
                yield record

        pieces = yield from self.in_pieces(name, chain(noted(), others))
        is_small = kept_bytes < SMALL_BYTES and self.size - start < SMALL_BYTES // 2
        small = [*small, SmallFile(len(pieces), b"".join(kept))] if is_small else []
        return Extension(pieces, sum([file.pieces for file in merged]), self.size - start, small)

    def in_pieces(self, name: str, records: Records) -> Generator[Step, None, list[str]]:
        """Write one file, and end a step at each None among the `records`. Returns the names of its pieces."""
        names: list[str] = []
        unwritten: list[bytes] = []
        size = 0

        def piece(*parts: bytes) -> Step:
            names.append(f"{name}.{len(names)}")
            return names[-1], b"".join(parts)

        for record in records:
            if record is None:
                yield None
                continue
            self.size += len(record)
            if unwritten and size + len(record) > PIECE_BYTES:
                yield piece(*unwritten, NEXT)
                unwritten, size = [], 0
            if len(record) > PIECE_BYTES:
                for start in range(0, len(record), PIECE_BYTES):
                    yield piece(record[start : start + PIECE_BYTES], MORE)
            else:
                unwritten.append(record)
                size += len(record)
        self.size += len(LAST)
        yield name, b"".join([*unwritten, LAST])
        return [*names, name]

    def fail(self) -> None:
        """The file could not be written."""
        self.names = []  # the changes are in no other file, so the next one must contain all rows

    def confirm(self) -> frozenset[str]:
        """The last checkpoint is complete. Returns the files to keep."""
        if self.last_chain:
            self.spare, self.last_chain = self.last_chain, []
        self.confirmed = self.files
        return frozenset([*self.confirmed, *self.spare])
