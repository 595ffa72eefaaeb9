"""The log file of one worker. It has all output of the process, and a limited size.

The supervisor starts the worker with stdout and stderr connected to the file, and `capture_output` then takes over. It
counts what Python code writes, and rotates the file as soon as it is full. The output of C code and child processes is
noticed by `check`, about once a second. One old file is kept as `<name>.1`. When the disk is full, log lines are
dropped and counted, and user code gets no exception.
"""

from __future__ import annotations

import contextlib
import io
import os
import sys
from pathlib import Path
from typing import Any

from rainband.errors import without_passwords

LOG_BYTES_MAX = 32 * 1024 * 1024


class LogFile(io.RawIOBase):
    """The file behind stdout and stderr. `dropped` counts the bytes that could not be written."""

    def __init__(self, path: Path, bytes_max: int = LOG_BYTES_MAX) -> None:
        self.path = path
        self.name = str(path)
        self.bytes_max = bytes_max
        self.dropped = 0
        self._size = 0
        self.check()

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 1

    def isatty(self) -> bool:
        return False

    def close(self) -> None:
        """Stay open, because two streams share this file."""

    def write(self, data: Any) -> int:
        given = bytes(data)
        view = memoryview(without_passwords(given.decode("latin-1")).encode("latin-1"))
        size = len(view)
        try:
            written = 0
            while written < size:
                written += os.write(1, view[written:])
        except OSError:
            self.dropped += size - written
        self._size += size
        if self._size >= self.bytes_max:
            self.check()
        return len(given)

    def check(self) -> None:
        """Rotate the file if it is full."""
        with contextlib.suppress(OSError):
            self._size = os.fstat(1).st_size
            if self._size >= self.bytes_max:
                self._turn()

    def _turn(self) -> None:
        self.path.replace(self.path.with_name(f"{self.path.name}.1"))
        handle = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        os.dup2(handle, 1)
        os.dup2(handle, 2)
        os.close(handle)
        self._size = 0


def capture_output(path: Path, bytes_max: int = LOG_BYTES_MAX) -> LogFile:
    """Make sys.stdout and sys.stderr write to descriptor 1 through one LogFile, line by line."""
    log = LogFile(path, bytes_max)
    for name in ("stdout", "stderr"):
        # A BufferedWriter in between has a lock, which stays taken in a child that is forked while a thread prints.
        stream = io.TextIOWrapper(log, "utf-8", "backslashreplace", line_buffering=True)
        setattr(sys, name, stream)
        setattr(sys, f"__{name}__", stream)
    return log
