"""Reads the frames of other threads safely.

Python 3.11 may collect garbage while it creates the object for a frame. A finalizer can then let the frame's
thread run on and return from it, and the process crashes. Later versions collect only between bytecodes.
"""

from __future__ import annotations

import gc
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

_READING = threading.RLock()  # or one reader could resume the collector while another still reads


@contextmanager
def innermost_frames() -> Iterator[dict[int, FrameType]]:
    """Yield the innermost frame of each thread. Read `f_back` only inside the `with` block, and never `f_locals`."""
    with _READING:
        must_pause = sys.version_info < (3, 12) and gc.isenabled()
        if must_pause:
            gc.disable()
        try:
            # A suspended generator has no caller, so this thread's stack begins at the `with` statement.
            yield sys._current_frames() | {threading.get_ident(): sys._getframe(2)}
        finally:
            if must_pause:
                gc.enable()
