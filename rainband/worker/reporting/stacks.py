"""The Python stacks of all threads of this process."""

from __future__ import annotations

import threading
import traceback

from rainband.worker.offloop.thread_frames import innermost_frames


def python_stacks() -> str:
    """The Python stacks of all threads of this process."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    parts = []
    with innermost_frames() as frames:
        for ident, frame in frames.items():
            parts.append(f"Thread {names.get(ident, ident)}:\n{''.join(traceback.format_stack(frame))}")
    return "\n".join(parts)
