"""What a topology must show to count as healthy. Pure.

1. Its reports are fresh.
2. Its oldest row under way does not keep ageing.
3. Its checkpoints complete.
4. Its event time moves when rows come, and no bolt waits for itself or for a table that never catches up.
5. Its spouts are not held back all the time, unless they report their lag.

These hold whatever the cause of a fault is, also for causes that nobody has thought of. Each function yields a finding
if its proof fails. Waiting on purpose is no fault: for input, a window, a batch, or a bolt that works off its queue.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from rainband.records.health import Finding, Verdict, see
from rainband.records.heartbeats import LOOP_ADVICE
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.runtime.health.diagnosis import HELD_BACK, advise_on_backlog, full_places, listed
from rainband.runtime.health.plan_facts import Terms
from rainband.runtime.health.stalled_event_time import (
    BEHIND_TRANSACTION,
    STILL_S,
    clock_of,
    explanation,
    is_on_waiting_cycle,
    live_table,
    origin_of,
    waits_for_history,
    waits_for_time,
)
from rainband.runtime.health.trends import LATELY_S, STUCK_S, Lately

SILENT_S = 10.0
SLOWER = 2.0  # a call is stuck once it has taken so many times as long as any before it
MINUTE_S = 60.0
LONGER_TIMEOUT = "If rows may take that long, raise topology.message.timeout.secs. Async calls can have call_timeout_s."

failing = partial(Finding.of, Verdict.FAILING)
degraded = partial(Finding.of, Verdict.DEGRADED)


def of_reports(now: Statistics) -> Iterator[Finding]:
    """Supervisors and workers that do not report."""
    component_of = {task.task: task.component for task in now.tasks}
    blockers = {f"{worker.host}:{worker.port}": component_of.get(worker.blocked_by) for worker in now.workers}
    silent = listed([f"{name} for {seconds:.0f} s" for name, seconds in now.silent.items()])
    if blocker := next(filter(None, map(blockers.get, now.silent)), None):
        advice = f" {LOOP_ADVICE}." if blocker in now.components and now.components[blocker].kind == "spout" else ""
        text = f"A call of `{blocker}` has not returned and is blocking its worker: {silent}.{advice}"
        yield failing("silent", text, see("stacks", now.name), blocker)
    elif now.silent:
        found = failing if max(now.silent.values()) >= SILENT_S else degraded
        yield found("silent", f"There is no report from {silent}.", see("stacks", now.name))


def stuck_call(now: Statistics, component: ComponentStatistics, terms: Terms) -> Finding | None:
    """A call outside the worker's loop that does not return. Before any has returned, the message timeout counts."""
    name, longest_s = component.component, component.longest_call_s
    if component.call_age_s < max(STUCK_S, terms.timeout_s if longest_s is None else SLOWER * longest_s):
        return None
    what = "a write" if component.call_s else "a call"
    text = f"`{name}` is stuck: {what} has not returned for {component.call_age_s:.0f} s."
    return failing("stuck", text, see("stacks", now.name), name)


def of_rows(now: Statistics, lately: Lately, terms: Terms) -> Iterator[Finding]:
    """Rows that do not get through. A row that is emitted again is as young as a new one, so its failures count."""
    see_errors, see_trace = see("errors", now.name), see("trace", now.name)
    for name, component in now.components.items():
        trend, age_s, is_spout = lately.of(name), component.row_age_s, component.kind == "spout"
        if trend.only_fails and not trend.timed_out:
            text = f"No row in `{name}` has succeeded in the last minute, but {trend.failed:,} attempts have failed."
            yield failing("trees_fail" if is_spout else "tuples_fail", text, see_errors, name)
        elif trend.timed_out:
            text = f"{rows(trend.timed_out)} of `{name}` timed out in the last minute, after {terms.timeout_s:g} s."
            cure = see("trace", now.name, advice=LONGER_TIMEOUT)
            yield (failing if trend.only_fails else degraded)("trees_fail", text, cure, name)
        elif is_spout and is_overdue(now, component, terms):
            found = degraded if component.latency.count else failing
            yield found("old_rows", f"A row from `{name}` has been in flight for {age_s:.0f} s.", see_trace, name)
        elif not is_spout and not component.call_s and age_s > LATELY_S + 2 * terms.checkpoint_interval_s:
            yield failing("old_rows", f"Rows have waited {age_s:.0f} s for `{name}` to write them.", see_errors, name)


def is_overdue(now: Statistics, spout: ComponentStatistics, terms: Terms) -> bool:
    """Whether the oldest row of a spout is older than the bolts below it can explain."""
    if terms.times_out or spout.row_age_s < max(STUCK_S, terms.timeout_s):
        return False
    explained_s = 0.0
    for name in terms.of(spout.component).below & now.components.keys():
        bolt = now.components[name]
        # A ManualBolt may keep tuples for as long as it likes if it resets their timeouts, or these are turned off.
        keeps_tuples = bolt.held > 0 if terms.has_state else bolt.executed > bolt.acked + bolt.failed
        if keeps_tuples or (not terms.of(name).is_sink and works_off_queue(now, bolt)):
            return False
        explained_s += terms.of(name).batch_s + max(bolt.row_age_s, bolt.call_age_s, bolt.longest_call_s or 0.0)
    return spout.row_age_s >= max(STUCK_S, terms.timeout_s) + explained_s


def works_off_queue(now: Statistics, bolt: ComponentStatistics) -> bool:
    """Whether tuples wait for a bolt that is at work. Then it is a bottleneck, and a fault only if its queue grows."""
    full = full_places(now)
    tasks = [task for task in now.tasks if task.component == bolt.component and task.queued]
    is_busy = any(task.busy >= HELD_BACK or (task.busy and (task.host, task.port) in full) for task in tasks)
    return bolt.throttled or (bolt.queued > bolt.retrying and (is_busy or bolt.call_age_s > 0))


def of_checkpoints(now: Statistics, lately: Lately, overdue_s: float) -> Iterator[Finding]:
    """An idle topology makes no checkpoints, so the age of the last one counts only if rows have waited meanwhile."""
    sinks_wait = any(one.kind != "spout" and one.row_age_s >= LATELY_S for one in now.components.values())
    if overdue_s and (sinks_wait or any(trend.awaits_acks for trend in lately.trends.values())):
        text = f"No checkpoint has completed for {overdue_s:.0f} s, so sinks cannot write."
        yield failing("no_checkpoint", text, see("checkpoints", now.name))


def of_backlog(now: Statistics, lately: Lately) -> Iterator[Finding]:
    """Only a spout knows how many rows wait in its source. If it does not say, it must catch up now and then."""
    for name, spout in now.components.items():
        if spout.kind == "spout" and spout.lag is None and lately.of(name).is_held_back:
            text = f"`{name}` has been held back for a minute, so rows may pile up in its source."
            text += " Without a `lag` gauge, catching up on a backlog looks the same."
            yield degraded("held_back", text, advise_on_backlog(now, spout), name)


def of_event_time(now: Statistics, lately: Lately, terms: Terms) -> Iterator[Finding]:
    """The first bolt whose windows, timers or ordered tuples wait for a clock that rows do not move."""
    if not now.standstill:
        return
    components = now.components
    for name in filter(lambda name: waits_for_time(components[name]), components):
        if waits_for_history(components, name):
            continue
        origin = origin_of(components, name)
        if is_on_waiting_cycle(components, origin):
            cure = "List the input that closes the cycle in the side_inputs of a StatefulBolt."
            yield failing("standstill", explanation(components, name), cure, origin)
            return
        clock = clock_of(components, origin)
        if clock.awaited_spouts or clock.awaited_bolts or clock.awaited_schedules:
            if clock.still_s < LATELY_S:  # the table may just be loading
                continue
            yield degraded("standstill", explanation(components, name), "", live_table(components, origin) or origin)
            return
        spouts = {one for one in components if components[one].kind == "spout" and name in terms.of(one).below}
        if (finding := find_open_transaction(now, name, spouts)) is not None:
            yield finding
            return
        if (spout := undated(now, spouts)) is not None and clock_of(components, name).clock is None:
            text = (
                f"Windows in `{name}` are not closing: `{spout}` has emitted rows, but none has advanced its watermark."
            )
            cure = "Their times may be missing, or far ahead of the wall clock, such as local times read as UTC."
            yield failing("standstill", text, see("errors", now.name, spout, advice=cure), spout)
            return
        if any(lately.of(spout).keeps_emitting for spout in spouts) and is_late(now, name, origin):
            is_held = clock_of(components, origin).held_by_partition
            cure = f"If that partition has no rows, lower the idle_s of `{origin}`." if is_held else ""
            hint = see("errors", now.name, origin, advice=cure) if components[origin].errors else None
            yield degraded("standstill", explanation(components, name), hint or cure, origin)
            return


def find_open_transaction(now: Statistics, name: str, spouts: set[str]) -> Finding | None:
    """Name a partition of `spouts` whose open transaction has made a result of the bolt `name` overdue."""
    clock = clock_of(now.components, name)
    if clock.clock is not None and clock.still_s < STILL_S + until_due_s(now, name, clock.clock):
        return None
    for task in now.tasks:
        held = task.event_clock
        if task.component in spouts and held and held.still_s >= STILL_S and held.held_by.endswith(BEHIND_TRANSACTION):
            text = f"Windows in `{name}` are not closing: `{task.component}` is waiting for {held.held_by}."
            cure = "Have its producer commit or abort it, or wait for that producer's transaction.timeout.ms."
            return degraded("standstill", text, cure, task.component)
    return None


def undated(now: Statistics, spouts: set[str]) -> str | None:
    """One of these spouts that has finished rows and waits for no partition, but has no event time."""
    for task in now.tasks:
        clock = task.event_clock
        if task.component in spouts and task.acked and clock is not None and clock.clock is None and not clock.held_by:
            return task.component
    return None


def is_late(now: Statistics, name: str, origin: str) -> bool:
    """Whether the clock of a bolt should have moved by now.

    Times that are whole minutes may be hours or dates, which stand still by nature. They are late once a result is.
    """
    clock, at_origin = clock_of(now.components, name), clock_of(now.components, origin).clock
    if clock.clock is None or at_origin is None or at_origin % MINUTE_S:
        return clock.still_s >= LATELY_S
    return clock.still_s >= LATELY_S + until_due_s(now, name, clock.clock)


def until_due_s(now: Statistics, name: str, watermark: float) -> float:
    """How far the watermark of a bolt must advance until one of its tasks has work."""
    clocks = [task.event_clock for task in now.tasks if task.component == name and task.event_clock is not None]
    due = min([one.due for one in clocks if one.due is not None], default=float("inf"))
    return max(0.0, due - watermark)


def rows(count: int) -> str:
    return f"{count:,} row{'' if count == 1 else 's'}"
