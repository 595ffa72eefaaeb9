"""Tells the threads that user code has started from rainband's own."""

from __future__ import annotations

import threading

OWN_THREADS = "rainband-"  # the names of rainband's own threads begin with this


def is_in_user_thread() -> bool:
    """Whether the caller runs in a thread that user code has started."""
    thread = threading.current_thread()
    return thread is not threading.main_thread() and not thread.name.startswith(OWN_THREADS)
