"""Hears the signals that stop a command whose main thread runs user code.

A handler would not do. Python runs it on the main thread, so not before a long call into C has returned, and an
exception from it could leave the engine halfway through a change. But Python also writes the number of each signal to
its *wakeup descriptor* at once, where another thread can read it.
"""

from __future__ import annotations

import os
import selectors
import signal
import threading
from collections.abc import Callable
from math import inf
from types import FrameType, TracebackType
from typing import Any

from rainband.cli.signals import find_stop_signals
from rainband.core.clock import SystemClock
from rainband.runtime.host.signals import handle_signals

END = 0  # no signal has this number
REPEAT_S = 0.05  # `timeout` sends its signal twice, which must not count as a second Ctrl-C


class SignalListener:
    """Calls the `callbacks` on its own thread for each Ctrl-C, SIGTERM or SIGHUP. Enter it on the main thread."""

    def __init__(self, *callbacks: Callable[[], None]) -> None:
        self._callbacks = callbacks
        self._numbers = find_stop_signals()
        self._handler = self._forward  # one object, which `handle_signals` recognizes after a fork
        self._handlers_before: dict[int, Any] = {}
        self._wakeup_before = -1
        self._reader, self._writer = os.pipe()
        self._thread = threading.Thread(target=self._listen, name="rainband-signals", daemon=True)
        self._is_listening = False

    def __enter__(self) -> SignalListener:
        os.set_blocking(self._writer, False)
        self._is_listening = True
        self._wakeup_before = signal.set_wakeup_fd(self._writer)
        os.register_at_fork(after_in_child=self._leave_to_parent)
        self._handlers_before = handle_signals(self._numbers, self._handler)
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for number, handler in self._handlers_before.items():
            signal.signal(number, handler)
        signal.set_wakeup_fd(self._wakeup_before)
        self._is_listening = False
        os.write(self._writer, bytes([END]))
        self._thread.join()
        os.close(self._reader)
        os.close(self._writer)

    def reclaim(self) -> None:
        """Take the signals back from user code, such as pdb or asyncio, which leave Python's defaults behind."""
        signal.set_wakeup_fd(self._writer)
        for number in self._numbers:
            signal.signal(number, self._handler)

    def _forward(self, number: int, frame: FrameType | None) -> None:
        """Pass on a signal that Python has written elsewhere, because user code has replaced the descriptor."""
        if signal.set_wakeup_fd(self._writer) != self._writer:
            os.write(self._writer, bytes([number]))

    def _leave_to_parent(self) -> None:
        """Keep the signals of a forked child from stopping the command."""
        if self._is_listening:
            self._is_listening = False
            signal.set_wakeup_fd(-1)

    def _wait_for_signal(self) -> int:
        """Return the number of the next signal. Under gevent, `os.read` alone would block all threads."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._reader, selectors.EVENT_READ)
            selector.select()
        return os.read(self._reader, 1)[0]

    def _listen(self) -> None:
        heard_at = -inf
        while (number := self._wait_for_signal()) != END:
            if number in self._numbers and SystemClock.now() >= heard_at + REPEAT_S:
                for callback in self._callbacks:
                    callback()
                heard_at = SystemClock.now()
