"""Keeps a few wrong dates from making the rest of a backlog late. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

CONFIRMING_ROWS = 100
FIRST_ROWS = 10  # fewer cannot outvote a wrong date. So many show where in time each of several files begins


class Backlog:
    """The last event times of a partition that has more rows to read. A time counts once half of them have reached it.

    A partition that has caught up has none, so each of its live rows moves the watermark at once.
    """

    def __init__(self) -> None:
        self.times: list[float] = []

    def confirm(self, times: Sequence[float | None]) -> float:
        """Add the times of a batch, and return how far that batch may move the watermark."""
        self.times += [time for time in times[-CONFIRMING_ROWS:] if time is not None]
        del self.times[:-CONFIRMING_ROWS]
        if len(self.times) < FIRST_ROWS:
            return inf
        return sorted(self.times)[len(self.times) // 2]

    def end(self) -> list[float]:
        """Return the last times, which count now, because no row is left that they could make late."""
        times = self.times
        self.times = []
        return times
