"""Tells whether the rows of a finding are safe. Pure.

Advice has one order: what happened, whether rows are safe, and the next step. Other options come last.
"""

from __future__ import annotations

from msgspec.structs import replace

from rainband.errors.kinds import BUG, SERVICE
from rainband.records.health import Finding, Verdict, text_of
from rainband.records.heartbeats import ErrorRecord
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.runtime.health.checks import rows
from rainband.runtime.health.plan_facts import Terms
from rainband.runtime.health.retry_advice import after_error, choose_check

DELAYS = {"growing_queue", "held_up", "memory_budget", "old_rows", "rate_limited"}
UNREAD = {"growing_lag", "held_back", "source_down"}
RETRIES = {"tuples_fail", "trees_fail"}
INTERRUPTIONS = {"broken_link", "crash_loop", "failed", "missing_workers", "no_checkpoint", "silent", "stuck"}
LOST_WITH_RUN = "Their source will not deliver them again, so they are lost if this run ends."


def with_row_safety(finding: Finding, now: Statistics, terms: Terms, error: ErrorRecord | None = None) -> Finding:
    """Begin the cure with the error behind the finding, what becomes of its rows, and what to check."""
    component = now.components.get(finding.component)
    quoted, check = "", ""
    if component is not None and not finding.blames_deploy:  # that has both already
        quoted = quote_error(finding, component, error)
        if finding.kind == "stuck" and component.outage:
            check = choose_check(component.outage_kind)
        elif quoted and error is not None and finding.kind != "dead_letters":
            check = choose_check(error.code)
    elif finding.kind == "crash_loop" and error is not None and not finding.blames_deploy:
        quoted = f"'{error.component}' raised {error.error}" if error.component in now.components else error.error
    options = finding.cure if finding.hint is None else finding.hint.advice
    advice = after_error(quoted, " ".join(filter(None, [describe_safety(finding, now, terms), check, options])))
    hint = None if finding.hint is None else replace(finding.hint, advice=advice)
    return replace(finding, cure=text_of(hint or advice), hint=hint)


def quote_error(finding: Finding, component: ComponentStatistics, error: ErrorRecord | None) -> str:
    """Return a dead letter's reason, the error of a waiting row in a stateful topology, or else `error`."""
    if finding.kind == "dead_letters" and finding.rows:
        return component.dead_letter_reason
    newest = ""
    if error is not None and not component.outage:  # the text of an outage has its error
        newest = error.error if error.component == finding.component else f"'{error.component}' raises {error.error}"
    if finding.kind == "held_up":  # a slow call may be the reason
        return component.retry_error
    return (component.retry_error or newest) if finding.kind in {*RETRIES, "source_down", "windows_fail"} else ""


def describe_safety(finding: Finding, now: Statistics, terms: Terms) -> str:
    """Return what becomes of the rows, or '' if the finding affects none or says so itself."""
    kind = finding.kind
    component = now.components.get(finding.component)
    if kind in RETRIES or (kind == "held_up" and component is not None and component.retry_error):
        if terms.has_state or terms.replays_failed_rows:
            return "Failed rows are not lost: they are retried or dead-lettered."
        return "A failed row is lost, unless its spout emits it again."
    if kind in DELAYS:
        return "This only delays results."
    if kind == "standstill":
        return "No rows are lost, but their results wait."
    if kind == "source_down" and component is not None and component.outage_kind == BUG:
        return "It keeps its position, and waiting will not end this."
    if kind in UNREAD:
        return "Unread rows are safe for as long as the source keeps them."
    if kind == "late_rows":
        return "Late rows are missing from its results."
    if kind == "dead_letters" and component is not None:
        return describe_stored(component, now)
    if kind in INTERRUPTIONS and finding.verdict is Verdict.FAILING:
        return describe_interruption(finding, now, terms)
    return ""


def describe_interruption(finding: Finding, now: Statistics, terms: Terms) -> str:
    """Return what becomes of the rows while a failure keeps the job from processing them."""
    if not terms.has_state:
        return "Unacked rows are safe only if their source can deliver them again."
    component = now.components.get(finding.component)
    waiting = ""
    if finding.kind == "stuck" and component and component.outage:
        risk = ""
        if finding.component in terms.bolts_at_risk:
            risk = f"{LOST_WITH_RUN} To keep such rows, give the run a state directory."
        waiting = describe_waiting(component, risk)
    return waiting or "Rows that a checkpoint has saved are safe."


def describe_waiting(component: ComponentStatistics, risk: str = "") -> str:
    """Return how long rows wait in an outage, or '' if none do: a bolt that reports one itself may drop its rows.

    `risk` is a sentence on how they could be lost meanwhile.
    """
    # Its other dead letters have nothing to do with the outage.
    if component.blamed_dead_letters or any(error in component.outage for error in component.dead_letter_errors):
        subject = "Some of its rows have been dead-lettered. The others"
    else:
        subject = "Rows" if risk else "Rows are safe: they"
    if component.delivery:  # only a sink has one
        rejected = "" if component.outage_kind == SERVICE else " Only rejected rows can be dead-lettered."
        return f"{subject} wait until a write succeeds.{rejected} {risk}".rstrip()
    if component.retrying:
        return f"{subject} wait, and are dead-lettered only if this lasts an hour. {risk}".rstrip()
    return ""


def describe_stored(component: ComponentStatistics, now: Statistics) -> str:
    count = component.stored_dead_letters
    # A worker that is still loading does not know it.
    if count is None or now.partial or now.workers_running < now.workers_wanted:
        return ""
    stored = "1 dead letter is stored." if count == 1 else f"{count:,} dead letters are stored."
    if now.evicted and count < component.dead_letters:
        return f"{stored} The job has moved {rows(now.evicted)} to overflow files, and cannot replay those."
    return stored
