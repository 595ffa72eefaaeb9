"""Points of a topology's history: computed from two observations of its statistics, and joined to save space. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TypeVar

import msgspec

from rainband.core.metrics.histogram import added
from rainband.core.metrics.summary import latency_of
from rainband.records.heartbeats import TASK_MEASURES, WorkerState
from rainband.records.history import ComponentPoint, HistoryPoint, WorkersPoint
from rainband.records.statistics import Statistics

COUNTS = ("emitted", "untracked", "acked", "failed", "lost", "errors")
TALLIES = ("dead_letters", "late")  # they continue over deploys
COMPONENT_COUNTS = [
    name for name, kind in TASK_MEASURES.items() if kind.is_cumulative and name in ComponentPoint.__struct_fields__
]
SHARES = ("busy", "blocked", "p50_s")

P = TypeVar("P", HistoryPoint, ComponentPoint)


def totals(statistics: Statistics, at: float) -> HistoryPoint:
    """A point with the counts since the topology was submitted."""
    return HistoryPoint(
        at,
        statistics.uptime_s,
        **{name: getattr(statistics, name) for name in COUNTS + TALLIES},
        pending=statistics.pending,
        lag=statistics.lag,
        latency=statistics.latency,
        latency_buckets=statistics.latency_buckets,
        components={
            name: ComponentPoint(
                **{count: getattr(component, count) for count in COMPONENT_COUNTS},
                queued=component.queued,
                busy=component.busy,
                blocked=component.blocked,
                p50_s=component.latency.p50_s,
                p99_s=component.latency.p99_s,
            )
            for name, component in statistics.components.items()
        },
        workers=measure_workers(statistics),
    )


def measure_workers(statistics: Statistics) -> WorkersPoint:
    """Return the memory and CPU of the workers that are alive."""
    sizes = [worker.rss_bytes for worker in statistics.workers if worker.state is not WorkerState.CRASHED]
    cores = [load.cpu for load in statistics.worker_loads]
    return WorkersPoint(sum(sizes), max(sizes, default=0), sum(cores, 0.0), max(cores, default=0.0))


def between(earlier: HistoryPoint, now: HistoryPoint, is_new_version: bool = False) -> HistoryPoint:
    """What happened between two observations, both made by `totals`."""
    tallies = {name: max(0, getattr(now, name) - getattr(earlier, name)) for name in TALLIES}
    submitted_at = now.at - now.seconds
    if is_new_version:
        return msgspec.structs.replace(now, seconds=now.at - earlier.at, deployed_at=submitted_at, **tallies)
    components = {
        name: _less(component, earlier.components.get(name), COMPONENT_COUNTS)
        for name, component in now.components.items()
    }
    point = _less(now, earlier, COUNTS)
    return msgspec.structs.replace(point, seconds=now.at - earlier.at, components=components, **tallies)


def _less(now: P, earlier: P | None, names: Sequence[str]) -> P:
    """The difference. Counts can fall a little, as when pending rows are taken back after a crash."""
    if earlier is None:
        return now
    counts = {name: max(0, getattr(now, name) - getattr(earlier, name)) for name in names}
    return msgspec.structs.replace(now, **counts)


def joined(points: Sequence[HistoryPoint]) -> HistoryPoint:
    """One point for the whole time of several consecutive ones."""
    if len(points) == 1:
        return points[0]
    last, seconds = points[-1], sum(point.seconds for point in points)
    buckets = added(point.latency_buckets for point in points)
    components = {}
    for name in last.components:
        parts = [(point.components[name], point.seconds) for point in points if name in point.components]
        whole = sum(length for _, length in parts) or 1.0
        components[name] = msgspec.structs.replace(
            last.components[name],
            **{count: sum(getattr(part, count) for part, _ in parts) for count in COMPONENT_COUNTS},
            **{share: sum(getattr(part, share) * length for part, length in parts) / whole for share in SHARES},
            p99_s=max(part.p99_s for part, _ in parts),
        )
    return msgspec.structs.replace(
        last,
        seconds=seconds,
        **{count: sum(getattr(point, count) for point in points) for count in COUNTS + TALLIES},
        deployed_at=max((point.deployed_at for point in points if point.deployed_at is not None), default=None),
        latency=latency_of(buckets),
        latency_buckets=buckets,
        components=components,
        workers=_join_workers([point.workers for point in points if point.workers is not None]),
    )


def _join_workers(points: Sequence[WorkersPoint]) -> WorkersPoint | None:
    if not points:
        return None
    return WorkersPoint(
        rss_bytes=max(point.rss_bytes for point in points),
        rss_bytes_max=max(point.rss_bytes_max for point in points),
        cpu=sum(point.cpu for point in points) / len(points),
        cpu_max=sum(point.cpu_max for point in points) / len(points),
    )


def stepped(points: Sequence[HistoryPoint], step_s: float) -> Iterator[HistoryPoint]:
    """The same history in steps of at least `step_s`, which begin at multiples of it."""
    group: list[HistoryPoint] = []
    for point in points:
        if group and point.at // step_s != group[0].at // step_s:
            yield joined(group)
            group = []
        group.append(point)
    if group:
        yield joined(group)
