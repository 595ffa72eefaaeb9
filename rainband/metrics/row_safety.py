"""Tells whether the rows of a finding are safe. Pure.

Advice has one order: what happened, whether rows are safe, and the next step. Other options come last.
"""

from __future__ import annotations

from msgspec.structs import replace

from rainband.metrics.retry_advice import ROWS_WAIT, after_error
from rainband.metrics.terms import Terms
from rainband.records.health import Finding, Verdict, text_of
from rainband.records.statistics import ComponentStatistics, Statistics

DELAYS = {"growing_lag", "growing_queue", "held_back", "held_up", "old_rows", "rate_limited", "standstill"}
RETRIES = {"tuples_fail", "trees_fail"}
INTERRUPTIONS = {"broken_link", "crash_loop", "failed", "missing_workers", "no_checkpoint", "silent", "stuck"}


def with_row_safety(finding: Finding, now: Statistics, terms: Terms) -> Finding:
    """Begin the cure with the error behind the finding, and with what becomes of its rows."""
    component = now.components.get(finding.component)
    next_step = finding.cure if finding.hint is None else finding.hint.advice
    advice = f"{describe_safety(finding, component, terms)} {next_step}".strip()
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


def describe_safety(finding: Finding, component: ComponentStatistics | None, terms: Terms) -> str:
    """Return one sentence, or '' if the finding affects no rows or says so itself."""
    kind = finding.kind
    if kind in DELAYS:
        return "This only delays results."
    if kind == "source_down":
        return "Unread rows are safe for as long as the source keeps them."
    if kind == "late_rows":
        return "Late rows are missing from its results."
    if kind == "dead_letters" and component is not None:
        return describe_stored(component.stored_dead_letters)
    if kind == "stuck" and component is not None and component.outage and terms.has_state:
        if terms.of(finding.component).is_sink:
            return "Rows are safe: they wait until a write succeeds."
        return ROWS_WAIT
    is_interrupted = kind in INTERRUPTIONS and finding.verdict is Verdict.FAILING
    if is_interrupted and terms.has_state:
        return "Rows that a checkpoint has saved are safe."
    if not is_interrupted and kind not in RETRIES:
        return ""
    if terms.has_state or terms.replays_failed_rows:
        return "Failed rows are retried, and dead-lettered only if they keep failing."
    return "A failed row is lost, unless its spout emits it again."


def describe_stored(count: int | None) -> str:
    if count is None:  # a worker of an earlier release does not report it
        return ""
    if count == 1:
        return "1 dead letter is stored."
    return f"{count:,} dead letters are stored."
