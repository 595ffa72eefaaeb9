"""Shows how many rows a kill or `--drop-state` is waiting for, and what cutting that wait short would cost."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection

from rainband.client.blobs import Control, expect
from rainband.records.requests import GetStatistics, GetTopology
from rainband.records.statistics import Statistics, TopologySummary
from rainband.topology.plan import Plan
from rainband.topology.rules.confirmed_rows import (
    count_unfinished,
    find_dropped_bolts,
    find_early_spouts,
)
from rainband.topology.rules.ending_messages import describe_cost, describe_finishing

FIRST_REPORT_S = 3.0  # a job without a backlog has ended by then
REPORT_S = 10.0

log = logging.getLogger("rainband.progress")  # the command line prints its records as notes


class EndingProgress:
    """Logs the progress of an ending that has begun at `now`, every few seconds."""

    def __init__(self, plan: Plan, now: float) -> None:
        self.plan = plan
        self.report_at = now + FIRST_REPORT_S

    def is_due(self, now: float) -> bool:
        return now >= self.report_at

    def report_kill(self, summary: TopologySummary, statistics: Statistics, now: float) -> None:
        if summary.kill_obstacle or summary.is_copying:
            self.report_at = now + REPORT_S
            log.warning("%s: %s", self.plan.name, summary.kill_obstacle or "keeping its last checkpoint")
        else:
            self._report(statistics, "A second kill with --wait 0 ends it now, and keeps them in its checkpoint", now)

    def report_drop(self, statistics: Statistics, dropped: Collection[str], now: float) -> None:
        unfinished = count_unfinished(self.plan, statistics.workers)
        bolts = find_dropped_bolts(self.plan, dropped, find_early_spouts(self.plan, statistics.workers))
        repeats = any(worker.owes_commit for worker in statistics.workers)
        cost = describe_cost(sum([unfinished[name] for name in bolts]), repeats)
        advice = f"Ctrl-C cancels the deploy, and loses nothing. A deploy with --wait 0 {cost}"
        self._report(statistics, advice, now)

    def _report(self, statistics: Statistics, advice: str, now: float) -> None:
        self.report_at = now + REPORT_S
        if rows := count_unfinished(self.plan, statistics.workers).total():
            log.warning("%s: %s. %s", self.plan.name, describe_finishing(rows), advice)


def pause_with_progress(
    control: Control, name: str, dropped: Collection[str], pause: Callable[[float], None]
) -> Callable[[float], None]:
    """Return a `pause` for the wait of a deploy that drops state, which also shows the progress of topology `name`."""
    if not dropped:
        return pause
    progress: EndingProgress | None = None
    waited_s = 0.0

    def pause_and_report(seconds: float) -> None:
        nonlocal progress, waited_s
        pause(seconds)
        waited_s += seconds
        if progress is None:
            summary = expect(control.call(GetTopology(name)), TopologySummary)
            progress = EndingProgress(Plan.decode(summary.plan), 0.0)
        if progress.is_due(waited_s):
            progress.report_drop(expect(control.call(GetStatistics(name)), Statistics), dropped, waited_s)

    return pause_and_report
