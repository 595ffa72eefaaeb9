"""Beam counts time in microseconds, and rainband in seconds."""

from __future__ import annotations

import math
from typing import Any

from apache_beam.utils.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP

MIN: int = MIN_TIMESTAMP.micros
MAX: int = MAX_TIMESTAMP.micros
LAST_S = 9.3e12
"""Later than all of Beam's times. A timer for it fires at the end of the input, after all others."""


def micros_of(clock_s: float) -> int:
    """A clock of rainband as one of Beam's watermarks."""
    return MIN if clock_s * 1e6 <= MIN else MAX if clock_s * 1e6 >= MAX else round(clock_s * 1e6)


def just_before(micros: int) -> float:
    """The time for a timer. Beam's fire when the watermark reaches them, and rainband's when it has passed them."""
    return math.nextafter(micros / 1e6, -math.inf)


def expiry_of(window: Any, lateness: int) -> int:
    """The first watermark at which Beam drops the elements of a window."""
    end: int = window.end.micros
    return min(MAX, end + lateness + 1)
