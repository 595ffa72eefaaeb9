"""Lets a caller's time limit end a run whose user code is called on the main thread.

pytest-timeout and many schedulers set an alarm, whose handler raises. Python runs that handler in the middle of
whatever the main thread does, so the engine would take the exception for the error of a row, and retry the row.
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from rainband.core.clock import SystemClock
from rainband.local.drivers import CallerDriver

EARLY_S = 0.01  # the timer and the clock may disagree a little
REPEAT_S = 0.5

Handler = Callable[[int, FrameType | None], object]


class CallersAlarm:
    """A handler of SIGALRM that wraps the caller's `handler`, whose alarm is due at `due_at`."""

    def __init__(self, driver: CallerDriver, handler: Handler, due_at: float) -> None:
        self.driver = driver
        self.handler = handler
        self.due_at = due_at
        self.error: BaseException | None = None

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if self.error is not None:
            if self._end_pass(self.error):
                raise self.error
            return
        try:
            self.handler(number, frame)
        except BaseException as error:
            # An earlier alarm was set by a step, to limit one of its calls.
            if SystemClock.now() >= self.due_at - EARLY_S and self._end_pass(error):
                self.error = error
            raise

    def _end_pass(self, error: BaseException) -> bool:
        """Have the current pass raise `error` at its end. Returns False if there is none."""
        if not self.driver.is_in_pass:
            return False
        self.driver.raise_after_pass(error)
        signal.setitimer(signal.ITIMER_REAL, REPEAT_S)  # because the next row of this pass may hang too
        return True


@contextmanager
def passing_on_alarm(driver: CallerDriver) -> Iterator[None]:
    """If an alarm is pending, let its handler's exception reach the caller of `driver`. Enter it on the main thread."""
    handler = signal.getsignal(signal.SIGALRM)
    now = SystemClock.now()
    left_s, _ = signal.getitimer(signal.ITIMER_REAL)
    if not callable(handler) or not left_s:
        yield
        return
    alarm = CallersAlarm(driver, handler, due_at=now + left_s)
    signal.signal(signal.SIGALRM, alarm)
    try:
        yield
    finally:
        if alarm.error is not None:
            signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, handler)
