"""Turns the counters that workers report into numbers for people. Pure.

`total` counts since the topology was submitted, `lately` covers the last seconds.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from rainband.errors import without_passwords
from rainband.legacy_texts import outage_kind_in
from rainband.metrics.histogram import added, quantile, value_of
from rainband.records.heartbeats import EdgeCount, EventClock, StateSize, TaskCount
from rainband.records.statistics import ComponentStatistics, Distribution, EdgeStatistics, Latency, TaskStatistics

SECONDS_MIN = 0.1  # shorter times give no meaningful rate
COUNTED = ("emitted", "executed", "acked", "failed", "errors", "pending", "queued")
SUMMED = (
    "emitted", "transferred", "executed", "acked", "failed", "errors", "execute_s", "queued", "retrying", "raising",
)  # fmt: skip
LAG = "lag"
OUTAGE_MAX = 500  # characters


def latency_of(buckets: Mapping[int, int]) -> Latency:
    """The quantiles of a histogram of seconds."""
    if not buckets:
        return Latency()
    p50, p99, p999 = (quantile(buckets, share) for share in (0.5, 0.99, 0.999))
    return Latency(sum(buckets.values()), p50, p99, p999, value_of(max(buckets)))


def distribution_of(buckets: Mapping[int, int]) -> Distribution:
    """The quantiles of a user's histogram."""
    return Distribution(*(getattr(latency_of(buckets), name) for name in Latency.__struct_fields__))


def rate(count: float, seconds: float) -> float:
    """A count per second, or 0 if too little time has passed."""
    return count / seconds if seconds >= SECONDS_MIN else 0.0


def share(part_s: float, seconds: float) -> float:
    """A part of the time, from 0 to 1."""
    return min(1.0, rate(part_s, seconds))


def task_statistics(
    total: TaskCount, lately: TaskCount | None, seconds: float, host: str = "", port: int = 0
) -> TaskStatistics:
    """The statistics of one task. `lately` is None if it is not running."""
    counts = {name: getattr(total, name) for name in COUNTED}
    if lately is None:
        return TaskStatistics(total.task, total.component, **counts)
    return TaskStatistics(
        total.task,
        total.component,
        host,
        port,
        **counts,
        emitted_per_s=rate(lately.emitted, seconds),
        executed_per_s=rate(lately.executed, seconds),
        failed_per_s=rate(lately.failed, seconds),
        busy=share(lately.execute_s / max(1, lately.concurrency), seconds),
        blocked=share(lately.blocked_s, seconds),
        latency=latency_of(lately.latency),
        hot_keys=lately.hot_keys,
        concurrency=lately.concurrency,
        event_clock=total.event_clock,
        state=total.state,
    )


def component_statistics(
    name: str,
    kind: str,
    tasks: int,
    totals: Sequence[TaskCount],
    statistics: Sequence[TaskStatistics],
    latency: Mapping[int, int],
    delay: Mapping[int, int] | None = None,
    delivery: str = "",
) -> ComponentStatistics:
    """The statistics of a component with `tasks` tasks, from those that have reported."""
    sums: dict[str, Any] = {field: sum(getattr(total, field) for total in totals) for field in SUMMED}
    running = [task for task in statistics if task.port]
    gauges: dict[str, dict[int, float]] = {}
    counters: dict[str, int | float] = {}
    for total in totals:
        for gauge, value in total.gauges.items():
            gauges.setdefault(gauge, {})[total.task] = value
        for counter, count in total.counters.items():
            counters[counter] = counters.get(counter, 0) + count
    observed = {
        histogram: added(total.histograms.get(histogram, {}) for total in totals)
        for histogram in sorted({histogram for total in totals for histogram in total.histograms})
    }
    return ComponentStatistics(
        name,
        **sums,
        tasks=tasks,
        kind=kind,
        emitted_per_s=sum(task.emitted_per_s for task in running),
        executed_per_s=sum(task.executed_per_s for task in running),
        failed_per_s=sum(task.failed_per_s for task in running),
        busy=sum(task.busy for task in running) / max(1, len(running)),
        blocked=sum(task.blocked for task in running) / max(1, len(running)),
        latency=latency_of(latency),
        lag=int(sum(gauges[LAG].values())) if kind == "spout" and LAG in gauges else None,
        outage=without_passwords(next((total.outage for total in totals if total.outage), ""))[:OUTAGE_MAX],
        outage_kind=next((one.outage_kind or outage_kind_in(one.outage, kind) for one in totals if one.outage), ""),
        held_results=sum(total.held_results for total in totals),
        dead_letter_errors=tuple(sorted({error for total in totals for error in total.dead_letter_errors})),
        degraded=without_passwords(next((total.degraded for total in totals if total.degraded), ""))[:OUTAGE_MAX],
        held_up=without_passwords(next((total.held_up for total in totals if total.held_up), "")),
        advice=" ".join(dict.fromkeys([total.advice for total in totals if total.advice])),
        slow_state=next((total.slow_state for total in totals if total.slow_state), ""),
        throttled=any(total.throttled for total in totals),
        refused=without_passwords(next((total.refused for total in totals if total.refused), ""))[:OUTAGE_MAX],
        call_s=max((total.call_s for total in totals), default=0.0),
        row_age_s=max((total.row_age_s for total in totals), default=0.0),
        call_age_s=max((total.call_age_s for total in totals), default=0.0),
        longest_call_s=max((one.longest_call_s for one in totals if one.longest_call_s is not None), default=None),
        counters=counters,
        gauges=gauges,
        histograms={histogram: distribution_of(buckets) for histogram, buckets in observed.items()},
        histogram_totals=observed,
        latency_totals=added(total.latency for total in totals),
        delivery=delivery,
        delay=latency_of(delay or {}),
        delay_totals=added(total.delay for total in totals),
        event_clock=furthest_behind([task.event_clock for task in running if task.event_clock is not None]),
        state=whole_size([task.state for task in running if task.state is not None]),
    )


def furthest_behind(clocks: Sequence[EventClock]) -> EventClock | None:
    """The clock that those after the component go by."""
    return min(clocks, key=lambda at: float("-inf") if at.clock is None else at.clock, default=None)


def whole_size(sizes: Sequence[StateSize]) -> StateSize | None:
    """The sum over the tasks of a component, or None if it has no state."""
    names = StateSize.__struct_fields__
    return StateSize(*[sum(getattr(size, name) for size in sizes) for name in names]) if sizes else None


def edge_statistics(total: EdgeCount, lately: Iterable[tuple[EdgeCount, float, bool]]) -> EdgeStatistics:
    """One subscription. `lately` has for each worker: its counts, their time in seconds, and whether the source is
    there.
    """
    parts = list(lately)
    blocked_s = sum(edge.blocked_s for edge, _, _ in parts)
    return EdgeStatistics(
        total.source,
        total.stream,
        total.target,
        total.tuples,
        sum(rate(edge.tuples, seconds) for edge, seconds, _ in parts),
        share(blocked_s, sum(seconds for _, seconds, sends in parts if sends)),
        latency_of(added(edge.queued for edge, _, _ in parts)),
        total.queued,
    )
