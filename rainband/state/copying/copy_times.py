"""Measures how long a `State` takes to copy, compare and check its values, at almost no cost while that is fast."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

SAMPLE_EVERY: Final = 61  # calls; a prime, because input is often regular
SLOW_S: Final = 6e-6  # per call: below this, another kind of state would gain little
CALLS_AFTER_SLOW: Final = 32


class CopyTimes:
    """Times a sample of the calls, and all calls that follow a slow one.

    `slow_s` is the sum over the slow calls that were timed. Nothing is extrapolated, so one pause of the process
    cannot make a state look slow. `slow_type` is the type of the last slow value.
    """

    def __init__(self) -> None:
        self.clock: Callable[[], float] = float  # it stands still unless somebody watches
        self.calls_until_sample = 0
        self.calls_to_time = 0
        self.call_s = 0.0
        self.slow_s = 0.0
        self.call_type: object = None
        self.slow_type: object = None

    def is_due(self) -> bool:
        """Whether to time the call that is about to copy a value."""
        self.calls_until_sample -= 1
        return self.calls_until_sample <= 0 or self.calls_to_time > 0

    def add_since(self, start: float) -> None:
        self.call_s += self.clock() - start

    def end_call(self) -> None:
        self.calls_until_sample = SAMPLE_EVERY
        self.calls_to_time -= 1
        if self.call_s >= SLOW_S:
            self.slow_s += self.call_s
            self.slow_type = self.call_type
            self.calls_to_time = CALLS_AFTER_SLOW
        self.call_s = 0.0
