"""The progress of a worker's loop, in shared memory: the supervisor reads it to tell a slow worker from a dead one."""

from __future__ import annotations

import mmap
import os
import struct
from pathlib import Path

_COUNTER = struct.Struct("<QQ")
PROGRESS_BYTES = _COUNTER.size + 8


class LoopProgress:
    """What a worker's loop is doing, shared through a file of 24 bytes.

    It holds the number of passes, when the last one began (monotonic ns), and in `current_task` the task that is
    running.
    """

    def __init__(self, home: Path, port: int, *, write: bool = False) -> None:
        """Raises OSError, also if there is nothing to read yet."""
        path = home / f"progress-{port}"
        handle = os.open(path, (os.O_RDWR | os.O_CREAT if write else os.O_RDONLY) | os.O_CLOEXEC, 0o600)
        try:
            if write:
                os.write(handle, bytes(PROGRESS_BYTES))  # allocate the page now, so that no later write can fail
            self._memory = mmap.mmap(handle, PROGRESS_BYTES, access=mmap.ACCESS_WRITE if write else mmap.ACCESS_READ)
        except ValueError as error:
            raise OSError(str(error)) from None
        finally:
            os.close(handle)
        self.current_task = memoryview(self._memory)[_COUNTER.size :].cast("q")

    def write(self, passes: int, at_ns: int) -> None:
        _COUNTER.pack_into(self._memory, 0, passes, at_ns)

    def read(self) -> tuple[int, int]:
        passes, at_ns = _COUNTER.unpack_from(self._memory)
        return passes, at_ns

    def close(self) -> None:
        self.current_task.release()
        self._memory.close()
