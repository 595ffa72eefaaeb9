"""The log file of one worker. It has all output of the process, and a limited size.

The supervisor starts the worker with stdout and stderr connected to the file, and `capture_output` then takes over. It
counts what Python code writes, and rotates the file as soon as it is full. A thread notices the output of C code and
child processes. One old file is kept as `<name>.1`. When the disk is full, log lines are dropped and counted, and user
code gets no exception.
"""

from __future__ import annotations

import contextlib
import io
import os
import sys
import threading
from pathlib import Path
from typing import Any

from rainband.errors.passwords import without_passwords

LOG_BYTES_MAX = 32 * 1024 * 1024
CHECK_S = 0.5


class LogFile(io.RawIOBase):
    """The file behind stdout and stderr. `dropped` counts the bytes that could not be written."""

    def __init__(self, path: Path, bytes_max: int = LOG_BYTES_MAX) -> None:
        self.path = path
        self.name = str(path)
        self.bytes_max = bytes_max
        self.dropped = 0
        self._size = 0
        self._pid = os.getpid()
        self._turning = threading.Lock()
        self.check()

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 1

    def close(self) -> None:
        """Stay open, because two streams share this file."""

    def write(self, data: Any) -> int:
        given = bytes(data)
        self.append(without_passwords(given.decode("latin-1")).encode("latin-1"))
        return len(given)

    def put(self, line: str) -> None:
        """Write a line whose passwords are hidden already."""
        self.append(line.encode() + b"\n")

    def append(self, data: bytes) -> None:
        view = memoryview(data)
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

    def check(self) -> None:
        """Rotate the file if it is full. Any thread may call this; a forked child leaves it to its parent."""
        if os.getpid() == self._pid and self._turning.acquire(blocking=False):
            try:
                self._size = os.fstat(1).st_size
                if self._size >= self.bytes_max:
                    self._turn()
            except OSError:
                pass
            finally:
                self._turning.release()

    def watch(self) -> None:
        """Check for ever. The worker's loop cannot, because it may be waiting for the very child that writes."""
        while not threading.Event().wait(CHECK_S):
            self.check()

    def _turn(self) -> None:
        """Copy and truncate, because child processes keep their descriptors, and would write on into a renamed file."""
        with contextlib.suppress(OSError), self.path.open("rb") as log:  # a full disk is one more reason to truncate
            most = self.bytes_max * 9 // 8
            log.seek(max(0, self._size - most))
            old = os.open(f"{self.path}.1", os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
            with open(old, "wb", buffering=0) as copy:
                while copy.tell() <= most and (piece := log.read(1 << 20)):
                    copy.write(piece)
        os.ftruncate(1, 0)
        self._size = 0


def capture_output(path: Path, bytes_max: int = LOG_BYTES_MAX) -> LogFile:
    """Make sys.stdout and sys.stderr write to descriptor 1 through one LogFile, line by line."""
    log = LogFile(path, bytes_max)
    for name in ("stdout", "stderr"):
        # A BufferedWriter in between has a lock, which stays taken in a child that is forked while a thread prints.
        stream = io.TextIOWrapper(log, "utf-8", "backslashreplace", line_buffering=True)
        setattr(sys, name, stream)
        setattr(sys, f"__{name}__", stream)
    threading.Thread(target=log.watch, name="log", daemon=True).start()
    return log
