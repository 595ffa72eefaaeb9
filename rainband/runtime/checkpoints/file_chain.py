"""Decides what the state files of one worker contain, and which of them are still needed.

A chain begins with a file that has all rows. Each later file has what changed since the one before it.

About every 32 s, checkpoints move to another chain, which shares no file with the last one. That one is the fallback if
a file is damaged. State that is small or changes fast is simply copied again. Other state is copied to two chains at
once, which then take turns. The one that rests is the *mirror*. It gets what it has missed when its turn begins:

    checkpoint    32    33 .. 63    64        65 .. 95    96        97 ..
    one chain     all   33 .. 63                          64 to 96  97 ..
    the other     all               33 to 64  65 .. 95
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import NamedTuple

from rainband.records.checkpoints import FILES_MAX, Checkpoint, DiskPart, chain_number
from rainband.runtime.checkpoints.pieces import LAST, MORE, NEXT
from rainband.runtime.checkpoints.snapshot import Snapshot

PIECE_BYTES = 8 << 20
SMALL_FILES = 16
SMALL_BYTES = 4 << 20
TRICKLE_BYTES = 512 << 10  # in one checkpoint
COMPACTED_BYTES = 256 << 10  # less state is copied sooner than a dozen files are uploaded
MIRRORED_BYTES = 128 << 10  # less state is not worth a mirror
QUIET_SHARE = 1 / 3  # of the state. If more changes in each turn, a mirror costs more than it saves
GROWTH = 1.2  # so many times the rows: the changes were new keys, which says nothing about later ones
MIRRORED_FILES = 48  # in a chain, beside those that its size calls for
MIRRORED_TURNS = 1000  # or both chains could get damaged unnoticed, and deleted rows would be stored for ever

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


@dataclass
class Mirror:
    """The chain that rests. `missed` are the changes that its files lack."""

    names: list[str] = field(default_factory=list)
    small: list[SmallFile] = field(default_factory=list)
    missed: list[bytes] = field(default_factory=list)
    missed_bytes: int = 0

    def noting(self, changes: Records) -> Iterator[bytes | None]:
        """Pass the records on. Those of a checkpoint that is given up may stay, because the next repeats its rows."""
        for record in changes:
            if record is not None:
                self.missed.append(record)
                self.missed_bytes += len(record)
            yield record


class OtherRecords:
    """The records that only the newest file needs. They may be large, so just the `first` ones stay in memory."""

    def __init__(self, records: Records) -> None:
        self.rest = iter(records)
        self.first: list[bytes] = []
        self.size = 0

    def read_first(self) -> Iterator[None]:
        """Read them until they end or reach TRICKLE_BYTES, and pass on only the pauses between them."""
        while self.size < TRICKLE_BYTES and (record := next(self.rest, b"")) != b"":
            if record is None:
                yield None
            else:
                self.first.append(record)
                self.size += len(record)

    def read_all(self) -> Iterator[bytes | None]:
        yield from self.read_first()
        yield from self.first
        for record in self.rest:
            self.size += len(record or b"")
            yield record


def unmerged(sizes: list[int], small_bytes: int) -> int:
    """How many of the small files stay. One that is much larger than all after it is not written again for them."""
    if sum(sizes) >= small_bytes:
        return 0
    if len(sizes) < SMALL_FILES:
        return len(sizes)
    return next((at for at in range(SMALL_FILES // 2) if sizes[at] <= sum(sizes[at + 1 :])), SMALL_FILES // 2)


class FileChain:
    """`names` are the pieces of its files, oldest first. They begin with `prefix`. `size` is that of the last part.

    At a fast pace, a checkpoint counts only as its `share` of the usual interval. So all rows are copied no more often
    per second than at that interval. `age` is the sum of the shares since its turn began.
    """

    def __init__(self, prefix: str, generation: int, start: Checkpoint | None, chain_length: int = FILES_MAX) -> None:
        self.prefix = prefix
        self.generation = generation
        self.chain_length = self.usual_length = chain_length
        self.number = start.number if start is not None else 0
        self.names: list[str] = []
        self.newest_pieces = 0
        self.sealed: list[str] = []  # the pieces with letters that the last part names too, whichever chain it has
        self.small: list[SmallFile] = []
        self.reported: set[str] = set()  # the files of the last confirmed part, and of later ones
        self.last_chain: list[str] = []  # becomes `spare` once a checkpoint of the new chain is complete
        parts = start.parts if start is not None else ()
        self.spare = [name for part in parts for name in part.files]  # read if a newer file is damaged
        self.damaged: set[str] = set()  # no later checkpoint may have these files
        self.disk: DiskPart | None = None
        self.size = self.bytes_whole = self.bytes_since = 0
        self.share = 1.0
        self.age = self.bytes_counted = 0.0
        self.is_ended = False
        self.mirror: Mirror | None = None
        self.may_mirror = start is None  # results should not wait for two copies after a restart
        self.missed: list[bytes] = []  # the changes from while this chain rested, for its next file
        self.rows_whole = self.rows_last = 0
        self.bytes_lasting = 0  # the part of `bytes_since` that merging does not remove
        self.turns = 0.0  # since all rows were copied
        self.last_others: list[bytes] | None = None  # what only the newest file needs, if that is small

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

    @property
    def _mirror_files(self) -> list[str]:
        """Without `names`, the next checkpoint replaces the mirror."""
        return self.mirror.names if self.mirror is not None and self.names else []

    def stored_files(self) -> set[str]:
        """The files that must exist now: those of both chains, and this worker's files of the fallback."""
        own_spare = [name for name in self.spare if name.startswith(self.prefix)]
        return {*self.files, *self.sealed, *self._mirror_files, *self.reported, *own_spare}

    def begin(self, number: int, share: float = 1.0, for_upload: bool = False) -> bool:
        """Begin the file of checkpoint `number`. Returns whether it must have all rows.

        With `for_upload`, results wait while each file is uploaded and synced, so small state goes into one.
        """
        is_new_chain = self._begins_chain(number)
        self.share, self.is_ended = share, False
        self.age = 1.0 if is_new_chain else self.age + share
        self.turns += share / self.usual_length
        if self.names:  # or no part was finished
            self.reported.update(self.files, self.sealed)
        needs_copy = is_new_chain and not self._switch_to_mirror()
        if is_new_chain:
            self.last_chain = sorted(self.reported)
        if self.starts_over(needs_copy) or not self.damaged.isdisjoint([*self.names, *self._mirror_files]):
            self.names = []
        is_small = self.bytes_whole + self.bytes_lasting < COMPACTED_BYTES
        if for_upload and is_small and len(self.names) > 1:
            self.names = []
        self.number, self.size = number, 0
        return not self.names

    def _switch_to_mirror(self) -> bool:
        """Returns False if there is none, or if the last complete checkpoint may have one of its files."""
        mirror = self.mirror
        if mirror is None or not self.names or not self.reported.isdisjoint(mirror.names):
            return False
        self.mirror = Mirror(self.names, self.small, self.missed, sum(map(len, self.missed)))
        self.names, self.small, self.missed = mirror.names, mirror.small, mirror.missed
        self.bytes_counted = self.bytes_since = self.bytes_lasting
        self.last_others = None
        return True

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
        if is_new_chain or self.bytes_counted > self.bytes_whole:
            return True
        is_long = len(self.names) > MIRRORED_FILES + 4 * self.bytes_whole // SMALL_BYTES
        has_shrunk = 2 * self.rows_last < self.rows_whole  # deletions are small, so they never outgrow the copy
        return self.mirror is not None and (is_long or has_shrunk or self.turns > MIRRORED_TURNS)

    def steps(self, snapshot: Snapshot) -> Iterator[Step]:
        """Write the file of `snapshot`, unless nothing has changed. After the last step it belongs to the chain."""
        self.rows_last = snapshot.row_count
        if not self.names:
            self.small, self.missed, self.last_others = [], [], None
            self.mirror = Mirror() if self._is_worth_mirroring() else None
        changes = iter(snapshot.changed_records())
        others = OtherRecords(snapshot.other_records())
        first_change = next(filter(None, changes), None)
        if first_change is None:
            yield from others.read_first()
            if others.first == self.last_others:
                return
        else:
            changes = chain([first_change], changes)
        missed_bytes = sum(map(len, self.missed))
        added = yield from self._write(changes, others.read_all())
        size, others_bytes = added.size - missed_bytes, others.size
        if self.names:
            self.bytes_since, self.small = self.bytes_since + size, added.small
            self.bytes_lasting += size - others_bytes if added.small else size
            # The files of a fast pace repeat the same hot keys, which one file per interval would have only once.
            self.bytes_counted += size * (self.share if size < TRICKLE_BYTES else 1.0)
        else:
            self.bytes_whole, self.rows_whole = size, self.rows_last
            self.bytes_counted = self.turns = self.bytes_since = self.bytes_lasting = 0
        self.names = self.names[: len(self.names) - added.replaces] + added.pieces
        self.newest_pieces, self.missed, self.may_mirror = len(added.pieces), [], True
        self.last_others = others.first if others_bytes < TRICKLE_BYTES else None

    def _is_worth_mirroring(self) -> bool:
        is_quiet = self.bytes_since <= QUIET_SHARE * self.bytes_whole * self.turns
        return self.may_mirror and (is_quiet or self.rows_last > GROWTH * self.rows_whole)

    def _write(self, changes: Records, others: Records) -> Generator[Step, None, Extension]:
        """Write the next file. The mirror gets files too, if it has missed too much to keep that in memory."""
        mirror = self.mirror
        if mirror is None:
            small = self.small if self.chain_length > FILES_MAX else []  # or the chain ends soon enough
            return (yield from self.extension(self.name, small, changes, others))
        # Larger files need no merging, because only a few of them fit into a chain.
        small_bytes = min(SMALL_BYTES, max(MIRRORED_BYTES, self.bytes_whole // SMALL_FILES))
        changes = chain(self.missed, mirror.noting(changes))
        steps, mirrored_bytes = self.extension(self.name, self.small, changes, others, small_bytes), 0
        while True:
            try:
                yield next(steps)
            except StopIteration as end:
                added: Extension = end.value
                break
            if mirror.missed_bytes >= SMALL_BYTES:
                mirrored_bytes += yield from self._extend_mirror(mirror)
        if mirror.missed_bytes >= (small_bytes if self.names else MIRRORED_BYTES):
            mirrored_bytes += yield from self._extend_mirror(mirror)
        self.size += mirrored_bytes
        if not mirror.names:
            self.mirror = None
        return added

    def _extend_mirror(self, mirror: Mirror) -> Generator[Step, None, int]:
        """Write what it has missed, merged with its small files. Returns the size, which `size` does not include."""
        kept = mirror.names[: len(mirror.names) - sum([file.pieces for file in mirror.small])]
        records, size_before = [*[file.changes for file in mirror.small], *mirror.missed], self.size
        pieces = yield from self.in_pieces(f"{self.name}.mirror{len(kept)}", records)
        mirror.names, mirror.small, mirror.missed, mirror.missed_bytes = kept + pieces, [], [], 0
        size, self.size = self.size - size_before, size_before
        return size

    def extension(
        self,
        name: str,
        small: list[SmallFile],
        changes: Records,
        others: Records = (),
        small_bytes: int | None = None,
    ) -> Generator[Step, None, Extension]:
        """Write a file with `changes`, and with `others`, which only the newest file needs."""
        limit = small_bytes or SMALL_BYTES
        left = unmerged([len(file.changes) for file in small], limit)
        small, merged = small[:left], small[left:]
        earlier = [file.changes for file in merged if file.changes]
        start, kept, kept_bytes = self.size + sum(map(len, earlier)), [], 0

        def noted() -> Iterator[bytes | None]:
            nonlocal kept_bytes
            for record in chain(earlier, changes):
                kept_bytes += len(record or b"")
                if record is not None and kept_bytes < limit:
                    kept.append(record)
                yield record

        pieces = yield from self.in_pieces(name, chain(noted(), others))
        is_small = kept_bytes < limit and self.size - start < SMALL_BYTES // 2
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
        self.may_mirror = False  # the disk may have room for only one copy

    def confirm(self) -> frozenset[str]:
        """The last checkpoint is complete. Returns the files to keep."""
        if self.last_chain:
            self.spare, self.last_chain = self.last_chain, []
        self.reported = {*self.files, *self.sealed}
        return frozenset([*self.reported, *self.spare, *(self.mirror.names if self.mirror else ())])
