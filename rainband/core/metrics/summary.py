"""Turns the counters that workers report into numbers for people. Pure.

`total` counts since the topology was submitted, `lately` covers the last seconds.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from rainband.core.metrics.histogram import added, quantile, value_of
from rainband.core.metrics.user import WHOLE_MAX
from rainband.records.heartbeats import TASK_MEASURES, Activity, EdgeCount, EventClock, StateSize, TaskCount
from rainband.records.statistics import (
    ComponentStatistics,
    Distribution,
    EdgeStatistics,
    FunctionStatistics,
    Latency,
    TaskStatistics,
)

SECONDS_MIN = 0.1  # shorter times give no meaningful rate
LAG = "lag"
MERGED = [name for name, measure in TASK_MEASURES.items() if measure.is_merged]
TASK_FIELDS = [name for name in MERGED if name in TaskStatistics.__struct_fields__]
COMPONENT_FIELDS = [name for name in MERGED if name in ComponentStatistics.__struct_fields__]


def merge_fields(names: Iterable[str], totals: Sequence[TaskCount]) -> dict[str, Any]:
    """Merge these fields of several tasks, each according to its kind. Fields without a value are omitted."""
    merged = {name: TASK_MEASURES[name].merge([getattr(total, name) for total in totals]) for name in names}
    return {name: value for name, value in merged.items() if value is not None}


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
    counts = merge_fields(TASK_FIELDS, [total])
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
        busy_serving=share(sum(lately.served_s.values()), seconds),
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
    functions: dict[str, FunctionStatistics] | None = None,
) -> ComponentStatistics:
    """The statistics of a component with `tasks` tasks, from those that have reported."""
    running = [task for task in statistics if task.port]
    gauges = collect_gauges(totals)
    observed = add_histograms(totals)
    # Rows pile up on purpose while a spout waits for its history. Alerts and autoscaling must not react to that.
    is_waiting = any(task.event_clock is not None and task.event_clock.after for task in running)
    has_lag = kind == "spout" and LAG in gauges and not is_waiting
    return ComponentStatistics(
        name,
        **merge_fields(COMPONENT_FIELDS, totals),
        tasks=tasks,
        kind=kind,
        emitted_per_s=sum(task.emitted_per_s for task in running),
        executed_per_s=sum(task.executed_per_s for task in running),
        failed_per_s=sum(task.failed_per_s for task in running),
        busy=sum(task.busy for task in running) / max(1, len(running)),
        blocked=sum(task.blocked for task in running) / max(1, len(running)),
        latency=latency_of(latency),
        lag=sum(map(to_row_count, gauges[LAG].values())) if has_lag else None,
        outage_kind=next((one.outage_kind for one in totals if one.outage), ""),
        new_dead_letters=sum(total.dead_letters - total.letters_failed_again for total in totals),
        counters=add_counters(totals),
        gauges=gauges,
        histograms={histogram: distribution_of(buckets) for histogram, buckets in observed.items()},
        histogram_totals=observed,
        latency_totals=added(total.latency for total in totals),
        delivery=delivery,
        functions=functions or {},
        delay=latency_of(delay or {}),
        delay_totals=added(total.delay for total in totals),
        event_clock=furthest_behind([task.event_clock for task in running if task.event_clock is not None]),
        state=whole_size([task.state for task in running if task.state is not None]),
    )


def collect_gauges(totals: Sequence[TaskCount]) -> dict[str, dict[int, float]]:
    """Return the value of each gauge by task."""
    gauges: dict[str, dict[int, float]] = {}
    for total in totals:
        for gauge, value in total.gauges.items():
            gauges.setdefault(gauge, {})[total.task] = value
    return gauges


def add_counters(totals: Sequence[TaskCount]) -> dict[str, int | float]:
    counters: dict[str, int | float] = {}
    for total in totals:
        for counter, count in total.counters.items():
            counters[counter] = counters.get(counter, 0) + count
    return counters


def add_histograms(totals: Sequence[TaskCount]) -> dict[str, dict[int, int]]:
    names = sorted({name for total in totals for name in total.histograms})
    return {name: added(total.histograms.get(name, {}) for total in totals) for name in names}


def function_statistics(
    name: str, totals: Sequence[TaskCount], lately: Sequence[tuple[TaskCount, float]]
) -> FunctionStatistics:
    """The statistics of a served function. `lately` has each task's recent counts, and the seconds that they cover."""
    outcomes = [total.served_calls.get(name, {}) for total in totals]
    return FunctionStatistics(
        calls=sum(sum(counts.values()) for counts in outcomes),
        invalid=sum(counts.get("invalid", 0) for counts in outcomes),
        errors=sum(counts.get("error", 0) for counts in outcomes),
        timeouts=sum(counts.get("timeout", 0) for counts in outcomes),
        calls_per_s=sum(rate(sum(count.served_calls.get(name, {}).values()), seconds) for count, seconds in lately),
        latency=latency_of(added(count.served_latency.get(name, {}) for count, _ in lately)),
        latency_totals=added(total.served_latency.get(name, {}) for total in totals),
        busy=sum(share(count.served_s.get(name, 0.0), seconds) for count, seconds in lately) / max(1, len(lately)),
    )


def to_row_count(value: float) -> int:
    """Convert a user's metric that the engine reads as a number of rows. NaN and absurd values count as 0."""
    return int(value) if abs(value) <= WHOLE_MAX else 0


def furthest_behind(clocks: Sequence[EventClock]) -> EventClock | None:
    """The clock that those after the component go by, with the activity that holds them back most."""
    behind = min(clocks, key=lambda at: float("-inf") if at.clock is None else at.clock, default=None)
    if behind is None:
        return None
    activities = {clock.activity for clock in clocks}
    activity = next((kind.value for kind in Activity if kind in activities), "")
    due = min([clock.due for clock in clocks if clock.due is not None], default=None)
    return msgspec.structs.replace(behind, activity=activity, due=due)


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
