"""Explains why no window closes: if event time stands still, names the component where that begins. Pure.

    best waits for revenue, revenue waits for sales, sales waits for partition 3      ->  `sales` is to blame
"""

from __future__ import annotations

from collections.abc import Mapping

from rainband.records.heartbeats import Activity, EventClock
from rainband.records.statistics import ComponentStatistics
from rainband.runtime.health.trends import LATELY_S

STILL_S = 10.0
BEHIND_TRANSACTION = ", which is behind an open transaction"  # the end of a spout's `held_by`
ROWS_IN_FLIGHT = "rows in flight"  # a spout's `held_by`


def standstill(components: Mapping[str, ComponentStatistics]) -> str:
    """One sentence, or '' while event time advances or no component waits for it."""
    waiting = [name for name, component in components.items() if waits_for_time(component)]
    waiting = [name for name in waiting if not waits_for_history(components, name)]
    waiting = [name for name in waiting if not is_harmless_lull(components, name)]
    if not waiting:
        return ""
    return explanation(components, max(waiting, key=lambda name: clock_of(components, name).still_s))


def waits_for_history(components: Mapping[str, ComponentStatistics], name: str) -> bool:
    """Whether a bolt is held back by a spout with `after` that has not started, which is no fault."""
    origin = origin_of(components, name)
    spouts = {origin, *clock_of(components, origin).awaited_spouts} & components.keys()
    return any(clock_of(components, spout).after for spout in spouts)


def is_harmless_lull(components: Mapping[str, ComponentStatistics], name: str) -> bool:
    """Whether all spouts are briefly without rows, and nothing would be due in the bolt if their time had run on."""
    bolt, origin = clock_of(components, name), components[origin_of(components, name)]
    if bolt.due is None or bolt.still_s >= LATELY_S or origin.kind != "spout":
        return False
    return all(
        not (spout.emitted_per_s or at.held_by or at.activity in (Activity.OPENING, Activity.DOWN))
        and at.clock is not None
        and at.clock + at.still_s < bolt.due
        for spout in components.values()
        if spout.kind == "spout" and (at := spout.event_clock) is not None
    )


def explanation(components: Mapping[str, ComponentStatistics], name: str) -> str:
    """Why the clock of this component stands still."""
    origin, still_s = origin_of(components, name), clock_of(components, name).still_s
    if spouts := clock_of(components, origin).awaited_spouts:
        waited = f"`{origin}` has waited {still_s:.0f} s"
        if spout := live_table(components, origin):
            return f"{waited} for `{spout}` to catch up. {catch_up_advice(spout)}"
        if spouts[0] in components and clock_of(components, spouts[0]).held_by == ROWS_IN_FLIGHT:
            return f"{waited} for `{spouts[0]}` to catch up. Some of its rows are still in flight."
        return f"{waited} for `{spouts[0]}` to catch up."
    if bolts := clock_of(components, origin).awaited_bolts:
        text = f"`{origin}` has waited {still_s:.0f} s for rows of its table that have yet to pass `{bolts[0]}`."
        if bolts[0] in components and clock_of(components, bolts[0]).awaited_spouts:
            return f"{text} {explanation(components, bolts[0])}"
        return text
    if schedules := clock_of(components, origin).awaited_schedules:
        schedule = schedules[0]
        text = f"Rows in `{origin}` have waited {still_s:.0f} s for a side input from the schedule `{schedule}`."
        if schedule in components and components[schedule].emitted:
            return f"{text} Its runs have given no value yet. If they fail, set waits_out on the step that loads it."
        return f"{text} To also run it when the topology starts, pass at_start=True to its ScheduleSpout."
    why = reason(components, origin)
    return f"The watermark has been stuck for {still_s:.0f} s, so no window can close: {why}."


def origin_of(components: Mapping[str, ComponentStatistics], name: str) -> str:
    """The component at the beginning of the chain that `name` waits for."""
    passed = {name}
    while (above := clock_of(components, name).held_by) in components.keys() - passed:
        if clock_of(components, above).still_s < STILL_S:
            break  # its time advances, so it is still processing what was due
        name = above
        passed.add(name)
    return name


def live_table(components: Mapping[str, ComponentStatistics], name: str) -> str:
    """A spout that the bolt waits for to catch up, and that is being read but reports no lag, or ''."""
    for spout in clock_of(components, name).awaited_spouts:
        if spout in components and components[spout].lag is None:
            clock = clock_of(components, spout)
            if clock.activity not in (Activity.OPENING, Activity.DOWN) and clock.held_by != ROWS_IN_FLIGHT:
                return spout
    return ""


def catch_up_advice(spout: str) -> str:
    return (
        f"If `{spout}` is a live feed, set its idle_s below the time between its rows, or its gauge `lag` to 0. "
        "For a function, pass live=True instead."
    )


def is_on_waiting_cycle(components: Mapping[str, ComponentStatistics], origin: str) -> bool:
    """Whether the chain that ends at `origin` leads back into itself, so that no row can ever move it."""
    above = clock_of(components, origin).held_by
    return above in components and clock_of(components, above).still_s >= STILL_S


def waits_for_time(component: ComponentStatistics) -> bool:
    """Whether it has work at a later event time, but its clock stands still."""
    clock = component.event_clock
    return clock is not None and clock.still_s >= STILL_S and has_waiting_work(component)


def has_waiting_work(component: ComponentStatistics) -> bool:
    size = component.state
    return size is not None and size.windows + size.timers - size.real_timers + size.tuples > 0


def clock_of(components: Mapping[str, ComponentStatistics], name: str) -> EventClock:
    return components[name].event_clock or EventClock()


def reason(components: Mapping[str, ComponentStatistics], name: str) -> str:
    """What the component at the beginning of the chain waits for."""
    held_by = clock_of(components, name).held_by
    held_by = f"`{held_by}`" if held_by in components else held_by
    if is_on_waiting_cycle(components, name):
        return f"`{name}` and {held_by} are on a cycle, and wait for each other"
    if (activity := clock_of(components, name).activity) in (Activity.OPENING, Activity.DOWN):
        return f"`{name}` is {activity}"
    if held_by:
        return f"`{name}` is waiting for {held_by}"
    if components[name].kind == "spout" and not components[name].emitted_per_s:
        return f"`{name}` has no new rows, but its idle_s has not elapsed. If this is common, lower idle_s"
    return f"`{name}` has emitted nothing newer"
