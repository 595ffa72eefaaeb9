"""Holds encoded rows until it is known which files they go to."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from tempfile import TemporaryFile
from typing import IO

MEMORY_BYTES = 32 << 20


class Spool:
    """Keeps the first `MEMORY_BYTES` of its pieces in memory, without a copy, and the rest in a temporary file."""

    def __init__(self) -> None:
        self.pieces: list[bytes | range] = []  # a range is a part of the file
        self.size = 0
        self.file: IO[bytes] | None = None

    def add(self, data: bytes) -> int:
        """Keep a piece, and return its number."""
        self.size += len(data)
        self.pieces.append(data if self.size <= MEMORY_BYTES else self._spill(data))
        return len(self.pieces) - 1

    def read(self, numbers: Iterable[int]) -> Iterator[bytes]:
        for number in numbers:
            piece = self.pieces[number]
            yield self._load(piece) if isinstance(piece, range) else piece

    def close(self) -> None:
        if self.file is not None:
            self.file.close()

    def _spill(self, data: bytes) -> range:
        if self.file is None:
            self.file = TemporaryFile()
        start = self.file.seek(0, os.SEEK_END)
        return range(start, start + self.file.write(data))

    def _load(self, span: range) -> bytes:
        assert self.file is not None
        self.file.seek(span.start)
        return self.file.read(len(span))
