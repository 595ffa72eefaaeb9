"""Decides which unfinished trees no longer hold the watermark, under `topology.event.hold.secs`. Pure.

The limit is meant for a slow row, and not for the rows that wait behind it. Those are in the same trees and in newer
ones, in queues all the way up to the spout, so a *stall* extends the limit for all trees:

    rows have waited behind one for 2 s     the limit is 2 s longer
    ... for half of the limit               it is suspended
    the slow row has finished               it stays suspended until the backlog has been processed

An old tree may also be unfinished because another row is stuck. So it counts as backlog only while some task has a
standing queue, and for the length of the limit after that.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import ceil, inf

STEPS = 10
NO_WAIT = -inf  # instead of the length of a stall, which is 0 if rows only wait in a standing queue


class HoldLimit:
    """The trees that began up to `expired_until` no longer count."""

    def __init__(self, limit_s: float) -> None:
        self.limit_s = limit_s
        self.expired_until = -inf
        self.is_suspended = False
        self.waited_at = -inf
        self.queued_since: dict[int, float] = {}

    def to_report(self, stalled_s: float, queued_tasks: Iterable[int], now: float) -> float:
        """The length of a stall in coarse steps, so that it rarely has to be sent to other workers."""
        step_s, half_s = self.limit_s / STEPS, self.limit_s / 2
        self.queued_since = {task: self.queued_since.get(task, now) for task in queued_tasks}
        if stalled_s >= step_s:
            return min(ceil(stalled_s / step_s) * step_s, half_s)
        return 0.0 if any(since <= now - half_s for since in self.queued_since.values()) else NO_WAIT

    def update(self, stalled_s: float, starts: Iterable[float], now: float) -> float:
        """Returns the age up to which a tree holds the watermark now. `starts` are those of the unfinished trees."""
        half_s = self.limit_s / 2
        if stalled_s != NO_WAIT:
            self.waited_at = now
        is_catching_up = self.is_suspended and now < self.waited_at + self.limit_s
        has_backlog = is_catching_up and any(self.expired_until < start <= now - half_s for start in starts)
        self.is_suspended = stalled_s >= half_s or has_backlog
        if not self.is_suspended:
            self.expired_until = max(self.expired_until, now - self.limit_s - max(stalled_s, 0.0))
        return now - self.expired_until
