"""Keeps spouts that wait in `next_tuple` from starving their worker.

A pass gives each bolt a few milliseconds, but a spout as long as its call takes. So after a slow turn, a spout yields
while other tasks have work. The slow spouts of a worker then share about half of its time, however many there are.
"""

from __future__ import annotations

from typing import Final

from rainband.worker.bolts.task import BoltTask
from rainband.worker.flow.inbound import Inbound
from rainband.worker.flow.task_runner import TaskRunner
from rainband.worker.spouts.task import SpoutTask

# A flow of rows has gaps, in which no long call should begin. Waiting for more rows costs a spout this share of a turn.
GAP_SHARE: Final = 0.02
GAP_MIN_S: Final = 0.001  # the loop cannot sleep for less
QUIET_GAP_S: Final = 0.05  # for a spout that has had no row for QUIET_S
QUIET_S: Final = 1.0


def has_backlog(runner: TaskRunner) -> bool:
    """Whether a bolt has work left from its last turn. One that is filling a batch needs the spouts instead."""
    assert isinstance(runner, BoltTask)
    if runner.has_unfinished_calls:
        return runner.input.size() >= runner.input.full_size
    return runner.ready and runner.input.seen == 0 and runner.processor.can_continue


def has_more_rows(spout: SpoutTask, now: float) -> bool:
    has_finished = spout.finished or (spout.reliable is not None and spout.reliable.finished)
    return spout.active and not (has_finished or spout.busy or now < spout.paused_until or spout.is_idle(now, 0.0))


class SlowSpouts:
    """Decides when each slow spout of a worker gets its next turn."""

    def __init__(self, spouts: dict[int, SpoutTask], inbound: Inbound) -> None:
        self.spouts = spouts
        self.inbound = inbound
        self.checked_at = -1.0
        self.bolts_are_behind = False
        self.quickest_turn_s = 0.0  # among the spouts that have more rows
        self.rows = 0  # from quick spouts and other workers
        self.rows_at = 0.0

    def begin_yield(self, spout: SpoutTask) -> None:
        """Call this after a slow turn. Longer turns of other spouts count as its own, or those would starve it."""
        turn_s = spout.slow_turn_s
        total_s = sum([min(turn_s, other.slow_turn_s) for other in self.spouts.values() if not other.finished])
        spout.yield_until(spout.turn_end + 2 * total_s - turn_s)

    def yields_until(self, spout: SpoutTask, now: float) -> float:
        """Return until when the spout skips its turns. A time before `now` means that it need not yield."""
        if now < spout.idle_until:
            return 0.0
        if now != self.checked_at:
            self.check_work(now)
        if self.bolts_are_behind or 2 * self.quickest_turn_s < spout.slow_turn_s:
            return spout.yield_end
        if spout.is_idle(now, 0.0) and self.inbound.run_queue.ready_count > 0:
            return now
        gap_s = QUIET_GAP_S if spout.is_idle(now, QUIET_S) else GAP_SHARE * spout.slow_turn_s
        return min(spout.yield_end, self.rows_at + gap_s) if gap_s >= GAP_MIN_S else self.rows_at

    def check_work(self, now: float) -> None:
        self.checked_at = now
        self.bolts_are_behind = any(has_backlog(runner) for runner in self.inbound.runners.values())
        self.quickest_turn_s = float("inf")
        rows = int(self.inbound.received)
        for spout in self.spouts.values():
            if spout.slow_turn_s == 0.0:
                rows += int(spout.emitter.begun)
            if has_more_rows(spout, now):
                self.quickest_turn_s = min(self.quickest_turn_s, spout.slow_turn_s)
        if rows != self.rows:
            self.rows = rows
            self.rows_at = now
