"""Tells whether the rows of a finding are safe. Pure.

Advice has one order: what happened, whether rows are safe, and the next step. Other options come last.
"""

from __future__ import annotations

from msgspec.structs import replace

from rainband.metrics.proofs import rows
from rainband.metrics.retry_advice import ROWS_WAIT, after_error
from rainband.metrics.terms import Terms
from rainband.records.health import Finding, Verdict, text_of
from rainband.records.statistics import ComponentStatistics, Statistics

DELAYS = {"growing_queue", "held_up", "memory_budget", "old_rows", "rate_limited"}
UNREAD = {"growing_lag", "held_back", "source_down"}
RETRIES = {"tuples_fail", "trees_fail"}
INTERRUPTIONS = {"broken_link", "crash_loop", "failed", "missing_workers", "no_checkpoint", "silent", "stuck"}


def with_row_safety(finding: Finding, now: Statistics, terms: Terms) -> Finding:
    """Begin the cure with the error behind the finding, and with what becomes of its rows."""
    component = now.components.get(finding.component)
    next_step = finding.cure if finding.hint is None else finding.hint.advice
    advice = f"{describe_safety(finding, now, terms)} {next_step}".strip()
    if component is not None and not finding.rollback_to:  # a finding that blames a deploy quotes its error
        advice = after_error(find_error(finding, component), advice)
    if finding.hint is None:
        return replace(finding, cure=advice)
    hint = replace(finding.hint, advice=advice)
    return replace(finding, cure=text_of(hint), hint=hint)


def find_error(finding: Finding, component: ComponentStatistics) -> str:
    if finding.kind == "dead_letters" and finding.rows:
        return component.dead_letter_error
    if finding.kind in RETRIES or finding.kind == "held_up":
        return component.retry_error
    return ""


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
    if kind in UNREAD:
        return "Unread rows are safe for as long as the source keeps them."
    if kind == "late_rows":
        return "Late rows are missing from its results."
    if kind == "dead_letters" and component is not None:
        return describe_stored(component, now.evicted)
    if kind not in INTERRUPTIONS or finding.verdict is not Verdict.FAILING:
        return ""
    if not terms.has_state:
        return "Unacked rows are safe only if their source can deliver them again."
    if kind == "stuck" and component is not None and component.outage:
        if terms.of(finding.component).is_sink:
            return "Rows are safe: they wait until a write succeeds."
        if component.retrying:  # a bolt that reports an outage itself may drop its rows
            return ROWS_WAIT
    return "Rows that a checkpoint has saved are safe."


def describe_stored(component: ComponentStatistics, evicted: int) -> str:
    count = component.stored_dead_letters
    if count is None:  # a worker of an earlier release does not report it
        return ""
    stored = "1 dead letter is stored." if count == 1 else f"{count:,} dead letters are stored."
    if evicted and count < component.dead_letters:
        return f"{stored} The job has evicted {rows(evicted)} from full stores, and cannot replay those."
    return stored
