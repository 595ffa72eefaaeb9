"""Adds to health's findings the errors behind them, whether those began with a deploy, and the next step. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from rainband.core.durations import describe_duration
from rainband.errors.kinds import EXECUTE_WINDOW, SERVICE
from rainband.records.health import Finding, see, text_of
from rainband.records.heartbeats import ErrorRecord
from rainband.records.statistics import Statistics
from rainband.runtime.health.crashes import find_fatal_error
from rainband.runtime.health.diagnosis import sentence
from rainband.runtime.health.new_errors import AT_ONCE_S
from rainband.runtime.health.next_step import choose_next_step, needs_repair
from rainband.runtime.health.plan_facts import Terms
from rainband.runtime.health.retry_advice import shorten_error
from rainband.runtime.health.row_safety import with_row_safety
from rainband.runtime.health.trends import Lately

FAILURES = {"tuples_fail", "trees_fail", "dead_letters"}
FROM_ERRORS = {*FAILURES, "stuck", "source_down", "held_up", "calls_fail"}
RETRIES_S = 300.0  # from the error of a row to its dead letter


def explain_errors(findings: Sequence[Finding], now: Statistics, lately: Lately, terms: Terms) -> Iterator[Finding]:
    """Add each error to the first finding that it explains. If it began with the last deploy, offer the rollback."""
    # An exception says more than the spout's report that it gave up the row.
    unnamed = sorted(lately.errors, key=lambda error: (not error.code, -error.count))
    blamed: list[ErrorRecord] = []
    with_errors = {finding.component for finding in findings if is_from_errors(finding)}
    has_repair = False
    without_advice = []  # these come last, because the diagnosis takes its advice from the first finding
    for finding in findings:
        if finding.kind == "windows_fail" and finding.component in with_errors:  # the other finding has the advice
            without_advice.append(replace(finding, cure="", hint=None))
            continue
        causes = find_causes(unnamed, finding, now, terms.has_state)
        recent = [error for error in causes if error.at > lately.wall - RETRIES_S]
        raised = [error for error in recent if error.traceback and not lately.of(finding.component).timed_out]
        newest = max(raised, key=lambda error: error.at, default=None)
        # One with `rows` is about the last minute, and an error that has stopped does not explain that.
        new_errors = [error for error in (recent if finding.rows else causes) if error.is_new]
        caused = count_caused_rows(finding, now, terms)
        has_next_step = finding.component in [error.component for error in blamed]
        if lately.deploy and new_errors and caused != 0 and (new_errors[0].code or not blamed):
            blamed += new_errors
            explained = with_blame(replace(finding, blamed_rows=caused), new_errors[0], now)
        elif lately.deploy and is_silent_failure(finding, now, lately):
            explained = with_blame(replace(finding, blamed_rows=caused), None, now)
        elif finding.kind == "crash_loop" and lately.awaits_first_run:
            explained = with_next_step(finding, newest, now)
        elif finding.kind == "dead_letters" and finding.rows and has_next_step:
            explained = with_advice(finding, "", now)  # an earlier finding has the next step
        else:
            explained = finding if has_repair else with_window_repair(finding, now)
            if newest is not None and newest.code == SERVICE:
                explained = replace(explained, text=f"{explained.text}{describe_onset(newest)}")
        has_repair |= now.window_repair is not None and now.window_repair.advice in explained.cure
        unnamed = [error for error in unnamed if error not in blamed and error is not newest]
        yield with_row_safety(explained, now, terms, newest)
    yield from without_advice


def count_caused_rows(finding: Finding, now: Statistics, terms: Terms) -> int | None:
    """Return how many of the dead letters of a finding the last deploy has caused, or None if that does not apply."""
    if finding.kind != "dead_letters" or not terms.has_state:
        return None
    caused = now.components[finding.component].blamed_dead_letters
    return None if caused is None else min(caused, finding.rows)


def is_silent_failure(finding: Finding, now: Statistics, lately: Lately) -> bool:
    """Whether a finding is about dead letters that began with the last deploy, without an error."""
    if finding.kind != "dead_letters" or not finding.rows or not now.components[finding.component].blamed_dead_letters:
        return False
    return not any(error.is_new and error.component == finding.component for error in lately.errors)


def describe_new_error(error: ErrorRecord, finding: Finding, now: Statistics) -> str:
    where = f" in `{error.component}`" if error.component in now.components.keys() - {finding.component} else ""
    message = shorten_error(error.error)
    named = "" if message in finding.text else f": {message}"
    return sentence(f"This error{where} began with the last deploy{named}") + describe_onset(error)


def describe_onset(error: ErrorRecord) -> str:
    """Return the sentence, led by a space, that says how long after the deploy an error began, unless at once."""
    if error.after_deploy_s is None or error.after_deploy_s <= AT_ONCE_S:
        return ""
    subject = "It first occurred" if error.is_new else "The error began"
    return f" {subject} {describe_duration(error.after_deploy_s)} after the last deploy."


def with_blame(finding: Finding, error: ErrorRecord | None, now: Statistics) -> Finding:
    """Blame the last deploy for a finding."""
    blame = describe_new_error(error, finding, now) if error else "This began with the last deploy."
    return replace(with_next_step(finding, error, now), text=f"{finding.text} {blame}", blames_deploy=True)


def with_next_step(finding: Finding, error: ErrorRecord | None, now: Statistics) -> Finding:
    """Add the next step. It replaces the advice on retries, unless a service may really be down."""
    step = choose_next_step(now, error, finding.blamed_rows or finding.rows)
    options = finding.hint.advice if finding.hint and error is not None and error.code == SERVICE else ""
    finding = replace(finding, rollback_to=step.rollback_to, rollback_with_state=step.with_state)
    return with_advice(finding, f"{step.advice} {options.strip()}", now)


def with_advice(finding: Finding, advice: str, now: Statistics) -> Finding:
    hint = replace(finding.hint or see("errors", now.name), advice=advice.strip())
    return replace(finding, cure=text_of(hint), hint=hint)


def with_window_repair(finding: Finding, now: Statistics) -> Finding:
    """Add what to do about its rows to a finding that does not blame the last deploy."""
    repair = now.window_repair
    if finding.hint is None or finding.kind not in ("late_rows", "dead_letters", "windows_fail"):
        return finding
    component = now.components[finding.component]
    if finding.kind == "late_rows":
        if repair is None or not component.got_replays:
            return finding
        return with_advice(finding, f"{repair.advice} {finding.hint.advice}", now)
    has_rollback = repair is not None and repair.rollback_to > 0
    if component.stored_dead_letters == 0 and not has_rollback:  # there is nothing to replay
        needs_step = False
    elif repair is not None and repair.components:
        needs_step = bool(component.replays_late_for) and needs_repair(now, finding.component)
    elif component.kind == "spout" and now.checkpoints is not None:  # it cannot read them, so it has its own advice
        needs_step = False
    elif repair is not None:
        needs_step = bool(component.replays_late_for)
    else:
        needs_step = not finding.rows and bool(component.stored_dead_letters)
    if not needs_step:
        return finding
    return with_advice(finding, f"{choose_next_step(now, is_replaced=True).advice} {finding.hint.advice}", now)


def is_from_errors(finding: Finding) -> bool:
    """Whether it is about failed calls of the running version."""
    return finding.kind in FROM_ERRORS and (finding.kind != "dead_letters" or finding.rows > 0)


def find_causes(errors: list[ErrorRecord], finding: Finding, now: Statistics, has_state: bool) -> list[ErrorRecord]:
    """Return the errors of the calls that a finding is about."""
    if finding.kind == "failed":
        return errors
    if finding.kind == "crash_loop":
        fatal = find_fatal_error(now, errors)
        return [fatal] if fatal else []
    if finding.kind == "windows_fail":
        return [error for error in errors if (error.component, error.callback) == (finding.component, EXECUTE_WINDOW)]
    if not is_from_errors(finding):
        return []
    # Without state, the spout gives up the rows that its bolts fail.
    is_for_bolts = not has_state and finding.kind in FAILURES and now.components[finding.component].kind == "spout"
    return [error for error in errors if error.component in (now.components if is_for_bolts else [finding.component])]
