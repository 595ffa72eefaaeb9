"""The signals that stop a command."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable, Iterator

from rainband.runtime.host.signals import handle_signals


def find_stop_signals() -> list[signal.Signals]:
    """Return the signals that stop a command. SIGINT always does, though shells start background jobs without it."""
    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup ignores it
        numbers.append(signal.SIGHUP)
    return numbers


@contextlib.contextmanager
def stopped_by_signals(on_signal: Callable[[], None] | None = None) -> Iterator[None]:
    """Let SIGTERM and SIGHUP end the block like Ctrl-C, so that everything is stopped. `on_signal` is called first."""

    def interrupt(number: int, frame: object) -> None:
        if on_signal is not None:
            on_signal()
        raise KeyboardInterrupt

    before = handle_signals(find_stop_signals(), interrupt)
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
