"""Decides what the state files of one worker contain, and which of them are still needed.

A chain begins with a file that has all rows. Each later file has what changed since the one before it.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator

from rainband.records.checkpoints import Checkpoint, DiskPart, series
from rainband.state.files import END, MORE
from rainband.worker.tasks.saving import Cut

PIECE_BYTES = 8 << 20

Step = tuple[str, bytes] | None
"""A piece to store before the next step, with its name. None after a step that has only copied rows."""


class FileChain:
    """`names` are the pieces of its files, oldest first. They begin with `prefix`. `size` is that of the last part."""

    def __init__(self, prefix: str, generation: int, start: Checkpoint | None) -> None:
        self.prefix = prefix
        self.generation = generation
        self.number = start.number if start is not None else 0
        self.names: list[str] = []
        self.last_series: list[str] = []  # becomes `spare` once a checkpoint of the new series is complete
        parts = start.parts if start is not None else ()
        self.spare = [name for part in parts for name in part.files]  # read if a newer file is damaged
        self.disk: DiskPart | None = None
        self.size = self.bytes_whole = self.bytes_since = 0

    @property
    def name(self) -> str:
        """The name of the file that is being written. Its other pieces add a dot and more to it."""
        return f"{self.prefix}{self.generation}-{self.number}"

    @property
    def total_bytes(self) -> int:
        """About the size of all its files."""
        return self.bytes_whole + self.bytes_since if self.disk is None else self.disk.chain_bytes

    def begin(self, number: int) -> bool:
        """Begin the file of checkpoint `number`. Returns whether it must have all rows."""
        is_new_series = series(number) != series(self.number)
        if is_new_series:
            self.last_series = self.names
        if self.starts_over(is_new_series):
            self.names = []
        self.number, self.size = number, 0
        return not self.names

    def starts_over(self, is_new_series: bool) -> bool:
        # Files with changes save writing, but a restart must read them all, and a damaged one spoils its whole chain.
        return is_new_series or self.bytes_since > self.bytes_whole

    def steps(self, cut: Cut) -> Iterator[Step]:
        """Write the file of `cut`. After the last step it belongs to the chain."""
        names = yield from self.in_pieces(self.name, cut.all_records())
        if self.names:
            self.bytes_since += self.size
        else:
            self.bytes_whole, self.bytes_since = self.size, 0
        self.names = [*self.names, *names]

    def in_pieces(self, name: str, records: Iterable[bytes | None]) -> Generator[Step, None, list[str]]:
        """Write one file, and end a step at each None among the `records`. Returns the names of its pieces."""
        names: list[str] = []
        unwritten = bytearray()
        for record in records:
            if record is None:
                yield None
                continue
            unwritten += record
            self.size += len(record)
            while len(unwritten) > PIECE_BYTES:
                names.append(f"{name}.{len(names)}")
                yield names[-1], b"".join([memoryview(unwritten)[:PIECE_BYTES], MORE])
                del unwritten[:PIECE_BYTES]
        self.size += len(END)
        yield name, b"".join([unwritten, END])
        return [*names, name]

    def fail(self) -> None:
        """The file could not be written."""
        self.names = []  # the changes are in no other file, so the next one must contain all rows

    def confirm(self) -> frozenset[str]:
        """The last checkpoint is complete. Returns the files to keep."""
        if self.last_series:
            self.spare, self.last_series = self.last_series, []
        return frozenset([*self.names, *self.spare])
