"""State files for a local cluster without a directory. They stay in memory, unless they would fill it."""

from __future__ import annotations

import os
import resource
import tempfile
import weakref
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from rainband.runtime.checkpoints.files import MemoryStateFiles

MEMORY_BYTES = 128 << 20
LARGE_BYTES = 1 << 20
SPILLED_MAX = 256


def count_spare_descriptors() -> int:
    """How many pieces may be on disk. Each takes a file descriptor, and sources and sinks need most of those."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return SPILLED_MAX if limit == resource.RLIM_INFINITY else min(SPILLED_MAX, limit // 4)


class SpilledPiece:
    """Bytes in a file without a name, which ends with this object or with the process. Raises OSError."""

    def __init__(self, data: bytes) -> None:
        self.size = len(data)
        with tempfile.TemporaryFile() as file:
            file.write(data)
            file.flush()
            self.descriptor = os.dup(file.fileno())
        weakref.finalize(self, os.close, self.descriptor)

    def read(self) -> bytes:
        return os.pread(self.descriptor, self.size, 0)


class SpillingStateFiles(MemoryStateFiles):
    """Several checkpoints exist at once, and each has all held tuples. So large pieces beyond MEMORY_BYTES go to disk.

    In `files`, such a piece is empty.
    """

    def __init__(self) -> None:
        super().__init__()
        self.spilled: dict[str, SpilledPiece] = {}

    def write(self, name: str, data: bytes) -> None:
        self.spilled.pop(name, None)
        if len(data) >= LARGE_BYTES and len(self.spilled) < count_spare_descriptors() and self._is_full():
            with suppress(OSError):  # without room on disk, memory is still worth a try
                self.spilled[name] = SpilledPiece(data)
        super().write(name, b"" if name in self.spilled else data)

    def read(self, name: str) -> bytes:
        piece = self.spilled.get(name)
        return super().read(name) if piece is None else piece.read()

    def adopt(self, name: str, read: Callable[[], bytes], path: Path | None) -> int:
        data = read()
        self.write(name, data)
        return len(data)

    def keep_only(self, prefix: str, names: frozenset[str]) -> None:
        super().keep_only(prefix, names)
        self.spilled = {name: piece for name, piece in self.spilled.items() if name in self.files}

    def _is_full(self) -> bool:
        return sum(map(len, self.files.values())) >= MEMORY_BYTES
