"""Decides what a source is doing. Pure. The watermark, side inputs and `health` all read this one answer.

Silence counts only while a source can answer. So its idle time starts again after it was opening, paused or down:

    idle_s = 30, last row at 0, down from 10 to 70, and no row afterwards    ->    it is quiet from 100 on
"""

from __future__ import annotations

from typing import Final

from rainband.records.heartbeats import Activity

CANNOT_ANSWER: Final = (Activity.OPENING, Activity.WAITING, Activity.PAUSED, Activity.DOWN)


def decide_activity(
    *, has_ended: bool, is_opening: bool, is_paused: bool, is_down: bool, is_silent: bool, is_waiting: bool = False
) -> Activity:
    """Return what a spout task is doing. `is_down` means that it is in an outage that results have to wait for."""
    if has_ended:
        return Activity.ENDED
    if is_down:
        return Activity.DOWN
    if is_opening:
        return Activity.OPENING
    if is_waiting:
        return Activity.WAITING
    if is_paused:
        return Activity.PAUSED
    return Activity.QUIET if is_silent else Activity.BEHIND


class OutageTimer:
    """Tells when an outage has lasted for `hold_s`.

    Many clients seem to work for a moment each time they reconnect, so outages less than `gap_s` apart count as one.
    """

    def __init__(self, hold_s: float, gap_s: float) -> None:
        self.hold_s = hold_s
        self.gap_s = gap_s
        self.began_at = 0.0
        self.seen_at = float("-inf")
        self.was_failing = False

    def update(self, is_failing: bool, now: float) -> bool:
        """Record whether the source is failing now. Returns whether it is, and has been for `hold_s`."""
        if is_failing:
            if not self.was_failing and now - self.seen_at > self.gap_s:
                self.began_at = now
            self.seen_at = now
        self.was_failing = is_failing
        return is_failing and now - self.began_at >= self.hold_s
