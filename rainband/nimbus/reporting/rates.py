"""The current rates, latencies and shares of time of a topology, by task, component and subscription. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from rainband.core.metrics.histogram import added
from rainband.core.metrics.summary import (
    component_statistics,
    edge_statistics,
    function_statistics,
    latency_of,
    rate,
    share,
    task_statistics,
)
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.reporting.recent_reports import RecentReports
from rainband.records.heartbeats import EdgeCount, TaskCount
from rainband.records.placement import Slot
from rainband.records.statistics import (
    ComponentStatistics,
    EdgeStatistics,
    FunctionStatistics,
    TaskStatistics,
    WorkerLoad,
)
from rainband.topology.rules.delivery import delivery_of


class Rates:
    """Combines the sums of all tasks (`totals`) with the recent activity of each living worker."""

    def __init__(
        self, entry: TopologyEntry, totals: Sequence[TaskCount], workers: Sequence[tuple[Slot, RecentReports]]
    ) -> None:
        self.entry = entry
        self.totals = totals
        self.workers = workers
        assignment = entry.assignment
        self.hosts: Mapping[str, str] = assignment.hosts if assignment is not None else {}
        self.lately: dict[int, tuple[TaskCount, Slot, float]] = {}
        for slot, recent in workers:
            for count in recent.tasks():
                self.lately[count.task] = count, slot, recent.seconds

    def fields(self) -> dict[str, Any]:
        """The fields of Statistics that depend on time."""
        tasks = self.tasks()
        components = self.components(tasks)
        spouts = [component for component in components.values() if component.kind == "spout"]
        lags = [spout.lag for spout in spouts if spout.lag is not None]
        names = {spout.component for spout in spouts}
        roots = [(count, seconds) for count, _, seconds in self.lately.values() if count.component in names]
        buckets = added(count.latency for count, _ in roots)
        return {
            "tasks": tuple(tasks),
            "components": components,
            "window_s": max((recent.seconds for _, recent in self.workers), default=0.0),
            "emitted_per_s": sum(rate(count.tracked, seconds) for count, seconds in roots),
            "untracked_per_s": sum(rate(count.untracked, seconds) for count, seconds in roots),
            "acked_per_s": sum(rate(count.acked, seconds) for count, seconds in roots),
            "executed_per_s": sum(c.executed_per_s for c in components.values() if c.kind != "spout"),
            "latency": latency_of(buckets),
            "latency_buckets": buckets,
            "lag": sum(lags) if lags else None,
            "worker_loads": self.worker_loads(tasks),
        }

    def tasks(self) -> list[TaskStatistics]:
        """Every task that has ever reported."""
        found = []
        for total in sorted(self.totals, key=lambda total: total.task):
            if total.task in self.lately:
                lately, slot, seconds = self.lately[total.task]
                found.append(task_statistics(total, lately, seconds, self.hosts.get(slot.supervisor, ""), slot.port))
            else:
                found.append(task_statistics(total, None, 0.0))
        return found

    def worker_loads(self, tasks: Iterable[TaskStatistics]) -> tuple[WorkerLoad, ...]:
        """The load of each worker."""
        on_loop: dict[tuple[str, int], float] = {}
        for task in tasks:
            if task.concurrency == 0:
                on_loop[task.host, task.port] = on_loop.get((task.host, task.port), 0.0) + task.busy
        found = []
        for slot, recent in self.workers:
            now, earlier, seconds = recent.newest, recent.older, recent.seconds
            where = self.hosts.get(slot.supervisor, ""), slot.port
            loop = min(1.0, on_loop.get(where, 0.0))
            cpu, starved = now.cpu_s - earlier.cpu_s, now.starved_s - earlier.starved_s
            found.append(WorkerLoad(*where, loop, rate(cpu, seconds), share(starved, seconds)))
        return tuple(sorted(found, key=lambda load: (load.host, load.port)))

    def components(self, tasks: Iterable[TaskStatistics]) -> dict[str, ComponentStatistics]:
        """One row per component of the plan, even if it has not reported yet."""
        plan = self.entry.plan
        names = [name for name in plan.components if not name.startswith("__")]
        totals: dict[str, list[TaskCount]] = {name: [] for name in names}
        statistics: dict[str, list[TaskStatistics]] = {name: [] for name in names}
        for total in self.totals:
            totals.setdefault(total.component, []).append(total)
        for task in tasks:
            statistics.setdefault(task.component, []).append(task)
        lately: dict[str, list[TaskCount]] = {}
        for count, _, _ in self.lately.values():
            lately.setdefault(count.component, []).append(count)
        known: Mapping[str, range] = plan.tasks
        return {
            name: component_statistics(
                name,
                plan.components[name].kind if name in plan.components else "",
                len(known.get(name, ())),
                totals[name],
                statistics[name],
                added(count.latency for count in lately.get(name, ())),
                added(count.delay for count in lately.get(name, ())),
                delivery_of(plan, name) if name in plan.components else "",
                self._functions(name, totals[name]),
            )
            for name in totals
        }

    def _functions(self, component: str, totals: list[TaskCount]) -> dict[str, FunctionStatistics]:
        plan = self.entry.plan.components.get(component)
        if plan is None or not plan.serves:
            return {}
        lately = [(count, seconds) for count, _, seconds in self.lately.values() if count.component == component]
        return {name: function_statistics(name, totals, lately) for name in plan.serves}

    def edges(self, totals: Iterable[EdgeCount]) -> tuple[EdgeStatistics, ...]:
        """Every subscription that has reported. `totals` are sums over all workers."""
        lately: dict[tuple[str, str, str], list[tuple[EdgeCount, float, bool]]] = {}
        for _, recent in self.workers:
            here = {count.component for count in recent.newest.tasks}
            for edge in recent.edges():
                parts = lately.setdefault((edge.source, edge.stream, edge.target), [])
                parts.append((edge, recent.seconds, edge.source in here))
        return tuple(
            [edge_statistics(total, lately.get((total.source, total.stream, total.target), [])) for total in totals]
        )
