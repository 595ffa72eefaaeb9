"""Adds and subtracts reports of workers, field by field. Pure.

Workers count from their start. If one dies, its counts are added to those of its successor. What happened lately is the
difference between the newest report and an earlier one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeVar

import msgspec

from rainband.records.heartbeats import TASK_MEASURES, EdgeCount, StreamCount, TaskCount, WorkerHeartbeat

SUMS: dict[type, tuple[str, ...]] = {
    TaskCount: tuple([name for name, measure in TASK_MEASURES.items() if measure.is_cumulative]),
    StreamCount: ("emitted", "transferred"),
    EdgeCount: ("blocked_s", "tuples", "queued"),
}
STRIPPED = {name: getattr(TaskCount(0, ""), name) for name, measure in TASK_MEASURES.items() if measure.is_stripped}

C = TypeVar("C", TaskCount, StreamCount, EdgeCount)


def plus(earlier: C | None, count: C) -> C:
    """The sum of both. Momentary values (pending, queued, gauges ...) are those of `count`."""
    if earlier is None:
        return count
    return msgspec.structs.replace(
        count, **{name: _added(getattr(earlier, name), getattr(count, name)) for name in SUMS[type(count)]}
    )


def minus(count: C, earlier: C | None) -> C:
    """The difference. If `count` is lower, it started from zero, and the result is 0."""
    if earlier is None:
        return count
    return msgspec.structs.replace(
        count, **{name: _more(getattr(count, name), getattr(earlier, name)) for name in SUMS[type(count)]}
    )


def lasting(count: TaskCount) -> TaskCount:
    """Only the sums: what remains of a task that no longer runs."""
    return TaskCount(count.task, count.component, **{name: getattr(count, name) for name in SUMS[TaskCount]})


def without_histograms(beat: WorkerHeartbeat) -> WorkerHeartbeat:
    """The report without its large parts, which Statistics contains in readable form."""
    tasks = [msgspec.structs.replace(count, **STRIPPED) for count in beat.tasks]
    edges = [msgspec.structs.replace(edge, queued={}) for edge in beat.edges]
    return msgspec.structs.replace(beat, tasks=tuple(tasks), edges=tuple(edges), held_errors=())


def _added(first: Any, second: Any) -> Any:
    if not isinstance(first, Mapping):
        return first + second
    if not first or not second:
        return first or second
    found = dict(first)
    for key, value in second.items():
        found[key] = _added(found[key], value) if key in found else value
    return found


def _more(now: Any, earlier: Any) -> Any:
    if isinstance(now, (int, float)) or not isinstance(now, Mapping):  # the check for a Mapping is slow
        return max(0, now - earlier)
    if not earlier:
        return now
    left = {key: _more(value, earlier[key]) if key in earlier else value for key, value in now.items()}
    return {key: value for key, value in left.items() if value}
