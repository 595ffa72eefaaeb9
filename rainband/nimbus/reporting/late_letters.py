"""Decides for which bolts the stored dead letters would be late if they were replayed now. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from rainband.records.heartbeats import TaskCount
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.topology.plan import Plan


def without_timely_replays(statistics: Statistics, tasks: Sequence[TaskCount], plan: Plan) -> Statistics:
    """Remove from each `replays_late_for` the bolts that would still take all of that component's stored letters.

    `tasks` are the reports of all tasks. A bolt stays listed wherever a time is unknown.
    """
    components = dict(statistics.components)
    for name, component in statistics.components.items():
        if component.is_sql or not component.replays_late_for:  # a query's letters have the time of their batch
            continue
        if (time := find_earliest_letter(name, tasks)) is not None:
            late_for = [bolt for bolt in component.replays_late_for if may_be_late(time, bolt, tasks, plan)]
            components[name] = replace(component, replays_late_for=tuple(late_for))
    return replace(statistics, components=components)


def has_late_replays(component: ComponentStatistics) -> bool:
    """Whether its dead letters may be late when they are replayed, or replayed rows may have been late for it."""
    return bool(component.replays_late_for or (component.late and component.got_replays))


def find_earliest_letter(component: str, tasks: Sequence[TaskCount]) -> float | None:
    """Return the earliest event time of its stored dead letters, or None if there are none or a time is unknown."""
    times = [task.earliest_letter_time for task in tasks if task.component == component and task.stored_dead_letters]
    known = [time for time in times if time is not None]
    return min(known) if known and len(known) == len(times) else None


def may_be_late(time: float, bolt: str, tasks: Sequence[TaskCount], plan: Plan) -> bool:
    """Whether a row with this event time may be late for a task of the bolt."""
    if any(task.sets_event_time and bolt in plan.downstream(task.component) for task in tasks):
        return True  # it may arrive with another time
    limits = [task.late_before for task in tasks if task.component == bolt]
    return not limits or any(limit is None or time < limit for limit in limits)
