"""The findings on dead letters and late rows. Their share of a component's rows decides how severe they are. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from rainband.records.health import Finding, Verdict, see
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.runtime.health import retry_advice
from rainband.runtime.health.checks import rows
from rainband.runtime.health.diagnosis import FAILS
from rainband.runtime.health.plan_facts import Terms
from rainband.runtime.health.trends import MANY_ROWS, Lately

WITHIN = ", which is within the tolerance"
TRIES = 6  # of a row, with the default max_retries


def find_bad_rows(now: Statistics, component: ComponentStatistics, lately: Lately, terms: Terms) -> Iterator[Finding]:
    """Yield the findings on the last minute. Their verdict is HEALTHY if the rows are within the tolerance."""
    name = component.component
    trend = lately.of(name)
    if not (trend.dead_letters or trend.late):
        return
    own_rows = trend.rows_read if component.kind == "spout" else trend.rows + component.retrying
    # In SQL, the step that stores the late rows of all stages otherwise gets only the query's results.
    input_rows = max(own_rows, count_rows_read(now, name, lately, terms)) if component.is_sql else own_rows
    dead_share = trend.dead_letters / max(own_rows, 1)
    late_share = trend.late / max(input_rows, trend.late, 1)
    is_tolerated = dead_share + late_share < terms.of(name).tolerance

    def judge(count: int, share: float) -> Verdict:
        if is_tolerated:
            return Verdict.HEALTHY
        return Verdict.FAILING if count >= MANY_ROWS and share >= FAILS else Verdict.DEGRADED

    within = WITHIN if is_tolerated else ""
    if trend.dead_letters:
        text = f"`{name}` has dead-lettered {rows(trend.dead_letters)} in the last minute{within}."
        cure = see("dead-letters", now.name, advice=advise_on_dead_letters(now, component, terms))
        verdict = judge(trend.dead_letters, dead_share)
        yield replace(Finding.of(verdict, "dead_letters", text, cure, name, trend.dead_letters), share=dead_share)
    if trend.late:
        text = f"{rows(trend.late)} arrived too late for `{name}` in the last minute{within}."
        cure = see("dead-letters", now.name, "--late", advice=lateness_advice(component))
        verdict = judge(trend.late, late_share)
        yield replace(Finding.of(verdict, "late_rows", text, cure, name, trend.late), share=late_share)


def list_spouts_above(now: Statistics, name: str, terms: Terms) -> list[str]:
    spouts = [spout.component for spout in now.components.values() if spout.kind == "spout"]
    return [spout for spout in spouts if name in terms.of(spout).below]


def count_rows_read(now: Statistics, name: str, lately: Lately, terms: Terms) -> int:
    """Return how many rows the spouts above a bolt have read in the last minute."""
    return sum(lately.of(spout).rows_read for spout in list_spouts_above(now, name, terms))


def are_tolerated_retries(finding: Finding, now: Statistics, lately: Lately, terms: Terms) -> bool:
    """Whether a finding only counts the tries of rows that are within the tolerance.

    Without state, each try of a bad row fails in its bolt, whereas its spout has the dead letter.
    """
    if terms.has_state or finding.kind != "tuples_fail" or finding.verdict is Verdict.FAILING or not finding.share:
        return False
    spouts = list_spouts_above(now, finding.component, terms)
    tolerated = sum(terms.of(spout).tolerance * lately.of(spout).rows_read for spout in spouts)
    has_letters = any(lately.of(spout).dead_letters for spout in spouts)
    return has_letters and finding.rows < TRIES * tolerated


def advise_on_dead_letters(now: Statistics, component: ComponentStatistics, terms: Terms) -> str:
    advice = retry_advice.for_dead_letters(component, now)
    if not component.stored_dead_letters:
        return advice
    if component.kind == "spout" and terms.has_state:
        return f"{retry_advice.FOR_BAD_RECORDS} {advice}".strip()
    if component.replays_late_for:  # see `with_window_repair`
        return advice
    return f"Fix the cause, and then replay the dead letters. {advice}".strip()


def with_letters_before(findings: list[Finding], now: Statistics, lately: Lately, terms: Terms) -> list[Finding]:
    """Add the findings on the previous version's dead letters. Each component keeps only its more severe one."""
    for earlier in find_letters_before(now, lately, terms):
        alike = [other for other in findings if (other.kind, other.component) == (earlier.kind, earlier.component)]
        if not alike or (alike[0].verdict is Verdict.HEALTHY and earlier.verdict is Verdict.DEGRADED):
            findings = [other for other in findings if other not in alike] + [earlier]
    return findings


def find_letters_before(now: Statistics, lately: Lately, terms: Terms) -> Iterator[Finding]:
    """Yield the recent dead letters of the previous version, unless they have all been replayed or discarded.

    They are never failing, because the new version is not to blame. A rollback with state has taken its letters back.
    """
    for name, recent in lately.given_up_before.items():
        if name not in now.components or (terms.of(name).stores_letters and has_empty_store(now, name)):
            continue
        if count := min(recent, now.components[name].dead_letters):
            is_tolerated = count < terms.of(name).tolerance * lately.rows_before.get(name, 0)
            within = WITHIN if is_tolerated else ""
            text = f"`{name}` dead-lettered {rows(count)} just before the last deploy or rollback{within}."
            verdict = Verdict.HEALTHY if is_tolerated else Verdict.DEGRADED
            yield Finding.of(verdict, "dead_letters", text, see("dead-letters", now.name), name)


def has_empty_store(now: Statistics, name: str) -> bool:
    """Whether a component is known to store no dead letter, not even in an overflow file."""
    has_all_workers = not now.partial and now.workers_running >= now.workers_wanted
    return has_all_workers and not now.evicted and now.components[name].stored_dead_letters == 0


def lateness_advice(component: ComponentStatistics) -> str:
    """The sentence that says how to keep a component's late rows, or ''."""
    if component.needs_event_time:
        fix = "Give the spout an event_time function instead. Or call hold_watermark in that bolt, or raise lateness_s."
        return f"A time that a bolt sets cannot move the watermark. {fix}"
    if component.lateness_needed_s is None:
        return "A replayed row is late if its window has closed." if component.got_replays else ""
    but = ", except replayed ones" if component.got_replays else ""
    hold = " If a bolt gave them an earlier time, call hold_watermark there." if component.may_be_backdated else ""
    return f"{lateness_setting(component)} would have kept them{but}.{hold}"


def lateness_setting(component: ComponentStatistics) -> str:
    """The lateness that a component needs, as its author would write it."""
    if component.needs_event_time:
        return "the time in an event_time function of the spout, not in a bolt"
    seconds = f"{component.lateness_needed_s:.0f}"
    return f"{seconds} s more in the INTERVAL of the WATERMARK" if component.is_sql else f"lateness_s = {seconds}"
