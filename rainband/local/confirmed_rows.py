"""Finishes the rows that their sources have forgotten, before a LocalCluster ends whose checkpoints end with it.

    the spouts pause -> their trees complete -> each bolt in turn finishes what it has -> staged rows are committed

Waiting until nothing is left would not do, because ticks may bring new rows forever. Windows stay open.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from typing import TYPE_CHECKING

from rainband.client.running import Running
from rainband.clock import SystemClock
from rainband.errors import Refused, TopologyNotFound
from rainband.local.engine import Engine
from rainband.local.last_rows import LOOK_S
from rainband.records.requests import Request, Response
from rainband.records.statistics import Statistics
from rainband.topology.confirmed_rows import confirmed_bolts, confirming_spouts, count_unfinished
from rainband.topology.plan import Plan
from rainband.worker.bolts.staging_sinks import StagingSinkProcessor

if TYPE_CHECKING:
    from rainband.local.cluster import LocalCluster


class Drain:
    """Follows the confirmed rows of a paused topology through its statistics. Pure.

    `rows_left` are unfinished, and were last seen to move at `moved_at`.
    """

    def __init__(self, plan: Plan, now: float) -> None:
        self.plan = plan
        self.spouts = confirming_spouts(plan)
        self.bolts = sorted(confirmed_bolts(plan), key=lambda name: (-plan.components[name].level, name))  # sinks last
        self.awaited = deque(self.bolts)
        self.goal: int | None = None  # the tuples that the first awaited bolt must have finished
        self.stale_reports: set[tuple[int, float]] | None = None  # None until the trees are complete
        self.rows_left = 0
        self.least: list[int] | None = None
        self.moved_at = now

    @property
    def is_done(self) -> bool:
        return self.stale_reports is not None and not self.awaited

    def update(self, statistics: Statistics, now: float) -> None:
        self._count(statistics, now)
        reports = {(worker.port, worker.uptime_s) for worker in statistics.workers}
        if self.stale_reports is None:
            is_paused = sum([worker.paused for worker in statistics.workers]) >= statistics.workers_wanted
            if is_paused and not any(statistics.components[name].row_age_s for name in self.spouts):
                self.stale_reports = reports
        elif reports.isdisjoint(self.stale_reports):
            self.stale_reports = reports
            self._advance(statistics)

    def _count(self, statistics: Statistics, now: float) -> None:
        """A bolt may emit many rows for one. So rows have moved if an earlier bolt has fewer, whatever follows it."""
        unfinished = count_unfinished(self.plan, statistics.workers)
        rows = [unfinished[name] for name in self.bolts]
        self.rows_left = sum(rows)
        if self.least is None or rows < self.least:
            self.least = rows
            self.moved_at = now

    def _advance(self, statistics: Statistics) -> None:
        """Pass the bolts that have no rows, and then wait for one. What it emits shows only in the next reports."""
        unfinished = count_unfinished(self.plan, statistics.workers)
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


@dataclass(frozen=True)
class Closing:
    """Sends the requests of a cluster that is about to end, and raises no errors of user code."""

    cluster: LocalCluster

    def call(self, request: Request) -> Response:
        if self.cluster._processes is not None:
            return self.cluster._processes.call(request)
        return self.cluster.do(lambda engine: engine.call(request))


def finish_confirmed_rows(
    cluster: LocalCluster,
    name: str,
    patience_s: float,
    limit_s: float = inf,
    report: Callable[[int], None] | None = None,
) -> int:
    """Pause the spouts of topology `name`, and wait until its confirmed rows are written. Returns how many are left.

    It gives up after `limit_s`, or if they have not moved for `patience_s`. `report` gets their number at each look.
    """
    running = Running(name, Closing(cluster))
    try:
        summary = running.summary()
        drain = Drain(Plan.decode(summary.plan), SystemClock.now())
        if not drain.spouts:
            return 0
        until = SystemClock.now() + limit_s
        if limit_s > 0:
            with suppress(Refused):  # it is already paused, or being killed
                running.deactivate()
        while True:
            statistics = running.statistics()
            drain.update(statistics, SystemClock.now())
            if not cluster.has_processes:
                cluster.do(lambda engine: hurry_checkpoints(engine, summary.topology_id))
            if drain.is_done:
                if cluster.has_processes or cluster.do(lambda engine: commit_staged(engine, summary.topology_id)):
                    return 0
            is_over = SystemClock.now() >= min(until, drain.moved_at + patience_s)
            if is_over or statistics.failure or not (statistics.workers_running or drain.rows_left):
                return 0 if drain.is_done else drain.rows_left
            if report is not None:
                report(drain.rows_left)
            cluster.pause(LOOK_S)
    except TopologyNotFound:  # `kill` has waited for its rows
        return 0


def hurry_checkpoints(engine: Engine, topology_id: str) -> None:
    for _, worker in engine.workers(topology_id):
        checkpoints = worker.keeper.checkpoints
        if checkpoints is not None and checkpoints.has_unsaved_work:
            checkpoints.hurry()


def commit_staged(engine: Engine, topology_id: str) -> bool:
    """Tell the sinks to commit what they have staged. Returns whether all have, or have failed to."""
    is_over = True
    for _, worker in engine.workers(topology_id):
        for bolt in worker.wiring.local_bolts.values():
            sink = bolt.runner.processor
            if bolt.opened and isinstance(sink, StagingSinkProcessor) and sink.last_written:
                if not sink.is_ending:
                    sink.stop_staging()
                is_over = is_over and (not sink.has_staged or sink.failures > 0)
    return is_over
