"""Signal handlers for the daemons, and for processes that run user code, which may fork."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from types import FrameType
from typing import Any


def handle_signals(numbers: Sequence[int], handler: Callable[[int, FrameType | None], None]) -> dict[int, Any]:
    """Install a handler for this process alone. Returns the handlers that it replaces.

    A forked child gets those back. With ours, `terminate()` of multiprocessing would not end it.
    """
    before = {number: signal.signal(number, handler) for number in numbers}

    def block() -> None:
        # Python drops the signals that a child gets in its first moments, so they wait until it is ready.
        signal.pthread_sigmask(signal.SIG_BLOCK, numbers)

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, numbers)

    def restore() -> None:
        for number in numbers:
            if signal.getsignal(number) is handler:
                signal.signal(number, before[number])
        unblock()

    os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=restore)
    return before


@contextmanager
def stop_on_signals(stop: Callable[[], None]) -> Iterator[list[int]]:
    """Call `stop` on SIGTERM and SIGINT. Yields the list of received signals. Does nothing off the main thread."""
    received: list[int] = []
    if threading.current_thread() is not threading.main_thread():
        yield received
        return

    def handle(number: int, frame: object) -> None:
        received.append(number)
        stop()

    before = {number: signal.signal(number, handle) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        yield received
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
