"""Decides whether a topology is healthy, degraded or failing, and says why. Pure.

`diagnosis` names what limits the speed, and every topology has such a limit. This names what is wrong.

A topology is healthy only while it passes the `proofs`. The causes that are known here say more than a failed proof, so
they take its place. They also find what loses rows without stopping anything, such as dead letters.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf

import msgspec

from rainband.records.health import OUTDATED, Finding, Health, Verdict, see
from rainband.records.heartbeats import WorkerHeartbeat, WorkerState
from rainband.records.placement import TopologyStatus
from rainband.records.statistics import Cause, ComponentStatistics, Diagnosis, Statistics
from rainband.runtime.health import checks as proofs
from rainband.runtime.health.awaited_sources import (
    find_waits_for_histories,
    find_waits_for_outages,
    find_waits_for_quiet_sources,
    find_waits_for_tables,
)
from rainband.runtime.health.bad_rows import are_tolerated_retries, find_bad_rows, with_letters_before
from rainband.runtime.health.checks import degraded, failing, rows
from rainband.runtime.health.crashes import find_crashing_worker
from rainband.runtime.health.diagnosis import (
    FAILS,
    FAILS_MIN,
    FULL,
    HELD_BACK,
    advise_on_backlog,
    how_to_add_slots,
    percent,
    sentence,
    still_loading,
)
from rainband.runtime.health.incidents import FAILURES, explain_errors
from rainband.runtime.health.memory import of_memory, of_memory_kills
from rainband.runtime.health.next_step import find_failed_windows
from rainband.runtime.health.plan_facts import USUAL_TERMS, Terms
from rainband.runtime.health.releases import find_mixed_releases, find_unasked_functions
from rainband.runtime.health.served_functions import find_failing_functions
from rainband.runtime.health.trends import MANY_ROWS, STUCK_S, Lately, Trend

CRASH_LOOP = 3  # recent restarts, even if all workers run at this moment
SOME_FAIL = 0.05  # of the tuples
STOPS_ALL = {"failed", "silent", "crash_loop", "missing_workers", "stuck", "no_checkpoint"}
# For each kind of failed proof, the kinds of findings that explain it, besides those that stop everything.
EXPLAINED_BY = {
    "tuples_fail": FAILURES,
    "trees_fail": FAILURES,
    "old_rows": {"tuples_fail", "rate_limited", "held_up"},
    "standstill": {"old_rows", "source_down"},
}


def with_health(
    now: Statistics,
    lately: Lately,
    has_state: bool = False,
    overdue_s: float = 0.0,
    write_error: str = "",
    terms: Terms = USUAL_TERMS,
    unsaved: Sequence[Finding] = (),
    notes: Sequence[Finding] = (),
) -> Statistics:
    """Add the verdict. `overdue_s` is the age of the last checkpoint, if the next should long have come.

    `write_error` says who fails to store checkpoints, and why. `unsaved` are the findings on scheduled savepoints.
    `notes` are findings that change no verdict.
    """
    findings = [*of_failure(now), *proofs.of_reports(now), *of_workers(now, lately, has_state)]
    for component in now.components.values():
        findings += of_component(now, component, lately, terms)
    findings = with_letters_before(findings, now, lately, terms)
    # These must not take the place of a failed proof.
    tolerated = [finding for finding in findings if finding.verdict is Verdict.HEALTHY]
    findings = [finding for finding in findings if finding.verdict is not Verdict.HEALTHY]
    findings += of_windows(now)
    findings += find_waits_for_outages(now)
    if write_error:
        text = sentence(f"Checkpoints are failing because {write_error}")
        cure = "Free up space or repair the storage. Checkpoints will then resume without data loss."
        findings.append(failing("no_checkpoint", text, cure))
    if has_state:
        findings += of_memory(now.workers)
    unproved = [*proofs.of_checkpoints(now, lately, overdue_s), *proofs.of_rows(now, lately, terms)]
    unproved += of_budgets(now.workers)
    # A bolt that fails every row explains why the trees of its spout fail, so it comes first.
    unproved.sort(key=lambda found: found.kind == "trees_fail")
    is_loading = any(worker.loading for worker in now.workers)  # rows and checkpoints wait for that
    for found in [] if now.drained or is_loading else [*unproved, *proofs.of_event_time(now, lately, terms)]:
        if not any(explains(known, found) for known in findings):
            findings.append(found)
    findings = findings or ([] if now.drained else list(proofs.of_backlog(now, lately)))
    findings += unsaved
    waits = [*find_waits_for_histories(now), *find_waits_for_quiet_sources(now), *find_waits_for_tables(now, findings)]
    notes = [*find_mixed_releases(now), *find_unasked_functions(now, terms), *waits, *notes]
    is_healthy = not findings
    findings = list(explain_errors([*sorted(findings, key=rank), *sorted(tolerated, key=rank)], now, lately, terms))
    findings.sort(key=lambda finding: finding.verdict is Verdict.HEALTHY)
    if is_healthy:
        return msgspec.structs.replace(now, health=Health(findings=(*findings, *notes)))
    worst, diagnosis = findings[0], now.diagnosis
    as_worst = worst.text, worst.hint or worst.cure, worst.component
    if worst.kind == "silent" and worst.verdict is Verdict.FAILING and diagnosis.cause is not Cause.MISSING_WORKERS:
        diagnosis = Diagnosis.of(Cause.FAILING, *as_worst)  # the numbers are too old to tell
    elif worst.kind != "held_back" and diagnosis.cause in (Cause.SLOW_SOURCE, Cause.PENDING_LIMIT):
        # These two are concluded from idle components, and something that is broken is idle too.
        if worst.verdict is Verdict.FAILING:
            diagnosis = Diagnosis.of(Cause.FAILING, *as_worst)
        elif diagnosis.cause is Cause.SLOW_SOURCE and now.components[diagnosis.component].busy < FULL:
            diagnosis = Diagnosis.of(Cause.DEGRADED, *as_worst)
    return msgspec.structs.replace(now, health=Health(worst.verdict, (*findings, *notes)), diagnosis=diagnosis)


def of_component(now: Statistics, component: ComponentStatistics, lately: Lately, terms: Terms) -> Iterator[Finding]:
    """Everything that is wrong with one component."""
    name = component.component
    obstacle = None if now.drained else obstacle_of(now, component, lately.of(name), terms)
    if obstacle is not None and not are_tolerated_retries(obstacle, now, lately, terms):
        yield obstacle
    if component.held_up and not component.outage:
        yield degraded("held_up", sentence(f"`{name}` is delayed: {component.held_up}"), component.advice, name)
    if component.degraded:
        text = sentence(f"`{name}` is degraded: {component.degraded}")
        yield degraded("reported", text, see("errors", now.name, name), name)
    yield from find_bad_rows(now, component, lately, terms)
    yield from find_failing_functions(now, component, lately.of(name))
    if lately.of(name).gaps and component.kind == "spout":
        text = f"`{name}` detected missing rows in its source in the last minute."
        yield degraded("lost_rows", text, see("errors", now.name, name), name)


def rank(finding: Finding) -> tuple[bool, bool, bool, float]:
    """The sort key that puts the largest problem first.

    A finding that counts no rows comes first if it is failing, or if a worker is missing, which holds up all rows.
    Otherwise it comes before a handful of bad rows, but after many.
    """
    is_failing = finding.verdict is Verdict.FAILING
    size = finding.rows or (inf if is_failing or finding.kind == "missing_workers" else MANY_ROWS)
    # Trees fail at the spout because of what is wrong below it. A broken link explains timeouts and late checkpoints.
    return not is_failing, finding.kind == "trees_fail", finding.kind != "broken_link", -size


def explains(known: Finding, unproved: Finding) -> bool:
    """Whether a failed proof would add nothing to a known finding. It is never hidden behind a milder one."""
    if known.verdict is Verdict.FAILING and known.kind in STOPS_ALL:
        return True
    if (known.kind, known.component) == (unproved.kind, unproved.component):
        return True
    is_as_bad = known.verdict is Verdict.FAILING or unproved.verdict is Verdict.DEGRADED or known.kind == "dead_letters"
    return is_as_bad and known.kind in EXPLAINED_BY.get(unproved.kind, ())


def crash_loop(now: Statistics) -> str:
    """Why a worker that has been restarted more than once is down again, or '' if there is no such worker."""
    if any(finding.kind == OUTDATED for finding in now.health.findings):
        return ""
    worker = find_crashing_worker(now)
    return worker.note if worker else ""


def of_windows(now: Statistics) -> Iterator[Finding]:
    """Bolts whose closed windows have all failed. That is never failing, because the first may just have a bad key."""
    for name, count in find_failed_windows(now).items():
        if now.components[name].stored_dead_letters or now.components[name].retrying:
            text = f"Every closed window of `{name}` has failed ({count:,} so far)."
            yield degraded("windows_fail", text, see("errors", now.name, name), name)


def of_failure(now: Statistics) -> Iterator[Finding]:
    if now.failure:
        cure = f"Fix the cause, then: rainband activate {now.name}, or submit new code with --replace"
        if now.is_at_gap:
            cure = f"Check what is missing, then: rainband activate {now.name} --accept-gaps"
        yield failing("failed", sentence(f"It has failed: {now.failure.splitlines()[0]}"), cure)


def of_workers(now: Statistics, lately: Lately, has_state: bool) -> Iterator[Finding]:
    """Workers that crash or are missing."""
    see_errors = see("errors", now.name, "-v")
    running = f"{now.workers_running} of {now.workers_wanted} workers are running"
    is_new = now.uptime_s < STUCK_S
    has_crashed = any(worker.restarts or worker.state is WorkerState.CRASHED for worker in now.workers)
    if reason := crash_loop(now):
        yield failing("crash_loop", sentence(f"A worker keeps crashing: {reason}"), see_errors)
    elif lately.crashes >= CRASH_LOOP:
        yield failing("crash_loop", f"Workers keep crashing: {lately.crashes} restarts in a row.", see_errors)
    elif never := next((w for w in now.workers if w.note and w.state is WorkerState.CRASHED and not w.restarts), None):
        text = sentence(f"The worker on {never.host}:{never.port} cannot start: {never.note}")
        yield failing("missing_workers", text, "Its supervisor keeps trying.")
    elif now.shortage:
        yield failing("missing_workers", f"{running}: {now.shortage}.", "Start a supervisor with these resources.")
    elif now.slots_missing:
        found = degraded if now.workers_running else failing
        yield found("missing_workers", f"{running}, for lack of slots.", how_to_add_slots(now.slots_missing))
    elif lately.is_rescaling and now.workers_running < now.workers_wanted and not has_crashed:
        yield Finding(Verdict.HEALTHY, "missing_workers", f"Rebalancing: {running}.")
    elif (loading := still_loading(now)) is not None and (len(now.workers) >= now.workers_wanted or is_new):
        yield degraded("missing_workers", loading.text, loading.cure, loading.component)
    elif now.workers_running < now.workers_wanted and now.status in (TopologyStatus.ACTIVE, TopologyStatus.INACTIVE):
        is_gone = len(now.workers) < now.workers_wanted and now.uptime_s >= STUCK_S  # one that starts has reported
        found = failing if is_gone and (has_state or not now.workers_running) else degraded
        if not is_gone and now.uptime_s >= STUCK_S and any(w.state is WorkerState.STARTING for w in now.workers):
            text = f"{running}; a worker is still in open or prepare, or is loading its state."
            yield found("missing_workers", text, see("stacks", now.name))
        else:
            yield found("missing_workers", f"{running}.", see_errors if is_gone or now.restarts else "")
    yield from of_memory_kills(now.workers, has_state)
    if lately.lost:
        cure = "Give the spout position() and seek(), so that it reads them again."
        text = f"A worker died and lost {rows(lately.lost)}."
        yield Finding.of(Verdict.DEGRADED, "lost_rows", text, cure, rows=lately.lost)


def of_budgets(workers: Sequence[WorkerHeartbeat]) -> Iterator[Finding]:
    """Workers that crawl because their changed state keeps filling the memory budget."""
    for worker in workers:
        if (hold := worker.budget_hold) is not None:
            yield degraded("memory_budget", sentence(hold.text), sentence(hold.cure), hold.component)


def obstacle_of(now: Statistics, component: ComponentStatistics, trend: Trend, terms: Terms) -> Finding | None:
    """The worst thing that keeps a component from its work."""
    name, is_spout = component.component, component.kind == "spout"
    see_errors = see("errors", now.name, name)
    if component.outage:
        advice = see("errors", now.name, name, advice="" if is_spout else component.advice)
        kind, state = ("source_down", "is down") if is_spout else ("stuck", "is stuck")
        return failing(kind, sentence(f"`{name}` {state}: {component.outage}"), advice, name)
    if component.refused:
        text = sentence(f"`{name}` is being rate-limited by its service: {component.refused}")
        cure = "To avoid rejected calls, set rate= to the service's limit."
        if component.advice and not component.held_up:
            cure += f" {component.advice}"
        return degraded("rate_limited", text, cure, name)
    if component.raising:
        found = degraded if component.emitted_per_s else failing
        return found(
            "source_down", f"`{name}` is backing off because next_tuple is raising exceptions.", see_errors, name
        )
    if (stuck := proofs.stuck_call(now, component, terms)) is not None:
        return stuck
    failures = failures_of(now, component, trend)
    if failures is not None and (failures.verdict is Verdict.FAILING or not trend.dead_letters):  # else said twice
        return failures
    if not trend.backlog_grows:
        return None
    if component.lag is not None and component.lag > MANY_ROWS:
        text = f"`{name}` is falling behind: its lag has grown to {rows(component.lag)}."
        return degraded("growing_lag", text, advise_on_backlog(now, component), name)
    if terms.of(name).is_sink:  # its queue also grows from one checkpoint to the next
        is_behind = component.call_s > 0 and component.row_age_s > STUCK_S + 2 * terms.checkpoint_interval_s
    else:
        is_behind = component.queued > 0 and (component.blocked >= HELD_BACK or proofs.works_off_queue(now, component))
    if is_behind:
        text = f"`{name}` is falling behind: its queue has grown to {rows(component.queued)}."
        return degraded("growing_queue", text, advise_on_backlog(now, component), name)
    return None


def failures_of(now: Statistics, component: ComponentStatistics, trend: Trend) -> Finding | None:
    """Tuples that fail, or wait for another try."""
    name, failed_per_s, is_spout = component.component, component.failed_per_s, component.kind == "spout"
    kind = "trees_fail" if is_spout else "tuples_fail"
    cure = see("errors", now.name, *([] if is_spout else [name]), advice=component.advice)
    rows_per_s = component.emitted_per_s if is_spout else component.executed_per_s
    if failed_per_s >= max(FAILS_MIN, SOME_FAIL * rows_per_s):
        part = failed_per_s / max(failed_per_s, rows_per_s)
        text = f"{percent(part)} of the rows in `{name}` are failing{' or timing out' if is_spout else ''}."
        verdict = Verdict.FAILING if part >= FAILS else Verdict.DEGRADED
        return msgspec.structs.replace(Finding.of(verdict, kind, text, cure, name, rows=trend.failed), share=part)
    if component.retrying > rows_per_s:
        found = failing if component.retrying >= MANY_ROWS else degraded
        return found(kind, f"`{name}` has {rows(component.retrying)} waiting for a retry.", cure, name)
    return None
