"""The only code that reads clocks. All other code gets the time as an argument.

Seconds are floats. Monotonic time is used for decisions (timeouts, rates). It stands still while the machine sleeps, so
that no process is declared dead for that. The time since boot does not stand still, so a worker knows for how long it
could not run. Wall time can jump, so no timeout depends on it. It is shown to people, fires real timers, and is the
event time of rows whose spout gives them none.
"""

from __future__ import annotations

import math
import time
from datetime import datetime
from decimal import Decimal
from numbers import Real
from typing import Protocol

_SINCE_BOOT = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class Clock(Protocol):
    def now(self) -> float:
        """Monotonic seconds since an arbitrary start."""

    def wall(self) -> float:
        """Seconds since the Unix epoch, for people only."""


class SystemClock:
    """The machine's clocks."""

    now = staticmethod(time.monotonic)  # a turn reads it several times, and a method would take three times as long
    wall = staticmethod(time.time)

    def since_boot(self) -> float:
        """Seconds since the machine was started, including sleep. The same in all its processes."""
        return time.clock_gettime(_SINCE_BOOT)


class VirtualClock:
    """Time that advances only when told to. It starts at `start`, and wall time at the Unix epoch plus `start`."""

    def __init__(self, start: float = 0.0) -> None:
        self.time = start

    def now(self) -> float:
        return self.time

    def wall(self) -> float:
        return self.time

    def advance(self, seconds: float) -> None:
        """Advance by `seconds` (>= 0)."""
        if seconds < 0:
            raise ValueError(f"time cannot go backwards, so advance({seconds}) is refused")
        self.time += seconds


def to_seconds(moment: object) -> float | None:
    """A moment as seconds since 1970. None if it is not a time: a datetime without a time zone, for example, or NaN."""
    if type(moment) is float:  # the usual case, for which the test for Real is slow
        return moment if math.isfinite(moment) else None
    if isinstance(moment, datetime):
        return None if moment.tzinfo is None else moment.timestamp()
    # Real includes numpy's numbers.
    if isinstance(moment, bool) or not isinstance(moment, (Real, Decimal)) or not math.isfinite(moment):
        return None
    return float(moment)
