"""Decides which unfinished trees no longer hold the watermark, under `topology.event.hold.secs`. Pure.

The limit is meant for a slow row, and not for the rows that wait behind it to keep their order. Those are in the same
trees and in newer ones, in queues all the way up to the spout, so a *stall* extends the limit for all trees:

    rows have waited behind one for 2 s     the limit is 2 s longer
    ... for half of the limit               it is suspended
    the slow row has finished               it stays suspended until the backlog has been processed
"""

from __future__ import annotations

from collections.abc import Iterable
from math import ceil, inf

STEPS = 10


class HoldLimit:
    """The trees that began up to `expired_until` no longer count."""

    def __init__(self, limit_s: float) -> None:
        self.limit_s = limit_s
        self.expired_until = -inf
        self.is_suspended = False

    def rounded(self, stalled_s: float) -> float:
        """The length of a stall in coarse steps, so that it rarely has to be sent to other workers."""
        step_s = self.limit_s / STEPS
        return 0.0 if stalled_s < step_s else min(ceil(stalled_s / step_s) * step_s, self.limit_s / 2)

    def update(self, stalled_s: float, starts: Iterable[float], now: float) -> float:
        """Returns the age up to which a tree holds the watermark now. `starts` are those of the unfinished trees."""
        half_s = self.limit_s / 2
        has_backlog = self.is_suspended and any(self.expired_until < start <= now - half_s for start in starts)
        self.is_suspended = stalled_s >= half_s or has_backlog
        if not self.is_suspended:
            self.expired_until = max(self.expired_until, now - self.limit_s - stalled_s)
        return now - self.expired_until
