"""Finishes the rows that their sources have forgotten, before a LocalCluster ends whose checkpoints end with it.

Once the spouts have paused and their trees are complete, each bolt in turn must finish what it has. Waiting until
nothing is left would not do, because ticks may bring new rows forever.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from rainband.client.running import Running
from rainband.errors import TopologyNotFound
from rainband.local.ending.last_rows import Closing, find_staging_sinks, run_ending
from rainband.local.ending.machine import Ending, Observation
from rainband.local.engine import Engine
from rainband.records.statistics import Statistics
from rainband.topology.plan import Plan
from rainband.topology.rules.confirmed_rows import count_lost_now
from rainband.topology.rules.row_progress import Progress

if TYPE_CHECKING:
    from rainband.local.cluster import LocalCluster


class Remainder(NamedTuple):
    """The unfinished rows of an ending. If it ended now, `lost` of them would be lost, and it `repeats` others."""

    rows: int
    lost: int
    repeats: bool
    is_done: bool = False  # all workers have shown that none is left, which no `rows` alone does not prove


class Drain(Progress):
    """Follows the confirmed rows of a paused topology through its statistics. Pure."""

    def __init__(self, plan: Plan, now: float) -> None:
        super().__init__(plan, now)
        self.awaited = deque(self.bolts)
        self.goal: int | None = None  # the tuples that the first awaited bolt must have finished
        self.stale_reports: set[tuple[int, float]] | None = None  # None until the trees are complete
        self.remainder = Remainder(0, 0, False)

    @property
    def is_done(self) -> bool:
        return self.stale_reports is not None and not self.awaited and not self.remainder.repeats

    def look(self, statistics: Statistics, now: float) -> None:
        self.update(statistics.workers, now)
        self.remainder = Remainder(
            rows=self.unfinished.total(),
            lost=count_lost_now(self.plan, statistics.workers),
            repeats=any(worker.owes_commit for worker in statistics.workers),
        )
        reports = {(worker.port, worker.uptime_s) for worker in statistics.workers}
        if self.stale_reports is None:
            is_paused = sum([worker.paused for worker in statistics.workers]) >= statistics.workers_wanted
            if is_paused and not any(statistics.components[name].row_age_s for name in self.spouts):
                self.stale_reports = reports
        elif reports.isdisjoint(self.stale_reports):
            self.stale_reports = reports
            self._advance(statistics)

    def _advance(self, statistics: Statistics) -> None:
        """Pass the bolts that have no rows, and then wait for one. What it emits shows only in the next reports."""
        unfinished = self.unfinished
        while self.goal is None and self.awaited and not unfinished[self.awaited[0]]:
            self.awaited.popleft()
        if not self.awaited:
            return
        name = self.awaited[0]
        executed = statistics.components[name].executed
        if self.goal is None:
            self.goal = executed + unfinished[name]
        # A sink counts a tuple as executed when it gathers it, which is before the write.
        finished = executed if self.plan.components[name].sink_key is None else executed - unfinished[name]
        if finished >= self.goal or not unfinished[name]:
            self.awaited.popleft()
            self.goal = None


def finish_confirmed_rows(
    cluster: LocalCluster,
    name: str,
    patience_s: float,
    limit_s: float = inf,
    report: Callable[[Remainder], None] | None = None,
) -> int:
    """Pause the spouts of topology `name`, and wait until its confirmed rows are written. Returns how many are lost.

    It gives up after `limit_s`, or if they have not moved for `patience_s`. At each look, `report` gets the rest.
    """
    running = Running(name, Closing(cluster))

    def observe() -> Observation:
        statistics = running.statistics()
        now = cluster.now
        drain.look(statistics, now)
        if report is not None:
            report(drain.remainder._replace(is_done=drain.is_done))
        return Observation(
            are_spouts_paused=drain.stale_reports is not None,
            are_finished=drain.is_done,
            are_committed=cluster.has_processes or cluster.do(lambda engine: _has_committed(engine, topology_id)),
            have_moved=drain.moved_at == now,
            is_hopeless=bool(statistics.failure) or not (statistics.workers_running or drain.remainder.rows),
        )

    try:
        summary = running.summary()
        topology_id = summary.topology_id
        drain = Drain(Plan.decode(summary.plan), cluster.now)
        if drain.spouts:
            run_ending(cluster, name, topology_id, Ending(cluster.now, patience_s, limit_s), observe)
    except TopologyNotFound:  # `kill` has waited for its rows
        return 0
    return 0 if drain.is_done else drain.remainder.lost


def _has_committed(engine: Engine, topology_id: str) -> bool:
    """Whether all sinks have committed what they have staged, or have failed to."""
    sinks = [sink for sink in find_staging_sinks(engine, topology_id) if sink.last_written and sink.has_staged]
    return all(sink.is_ending and sink.failures > 0 for sink in sinks)
