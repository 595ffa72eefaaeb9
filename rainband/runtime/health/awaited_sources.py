"""Says which results wait for which source, and how to let time go on. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from rainband.records.health import Finding, Verdict
from rainband.records.heartbeats import Activity
from rainband.records.statistics import Statistics
from rainband.runtime.health.diagnosis import listed
from rainband.runtime.health.stalled_event_time import (
    clock_of,
    explanation,
    has_waiting_work,
    origin_of,
    waits_for_time,
)
from rainband.runtime.health.trends import LATELY_S

KIND = "waits_for_source"


def find_waits_for_outages(now: Statistics) -> Iterator[Finding]:
    """Yield a finding for each spout whose outage has stopped a watermark, or keeps rows waiting for their table."""
    components = now.components
    waiting_bolts: defaultdict[str, list[str]] = defaultdict(list)
    for name, component in components.items():
        if waits_for_time(component):
            origin = origin_of(components, name)
            for spout in clock_of(components, origin).awaited_spouts or [origin]:
                if spout in components and clock_of(components, spout).activity == Activity.DOWN:
                    waiting_bolts[spout].append(name)
    paused = [f"`{name}`" for name in components if clock_of(components, name).activity == Activity.PAUSED]
    for spout, bolts in waiting_bolts.items():
        text = f"{_describe_wait(bolts, spout)}, which is down."
        if paused:
            text += f" Nothing is read from {listed(paused)} meanwhile, so all other results of those rows wait too."
        cure = (
            "They will follow when it is back. To let time go on without it, set the attribute outage_hold_s = 0 on "
            f"`{spout}`, or that option of its SQL table, and deploy. The rows that it has missed may then be late."
        )
        yield Finding.of(Verdict.DEGRADED, KIND, text, cure, spout)


def find_waits_for_quiet_sources(now: Statistics) -> Iterator[Finding]:
    """Yield a note for each idle spout that keeps the rows of a finished one waiting. It may just be slow."""
    waiting_bolts: defaultdict[str, list[str]] = defaultdict(list)
    for name, component in now.components.items():
        if has_waiting_work(component):
            for spout in clock_of(now.components, name).quiet_spouts:
                waiting_bolts[spout].append(name)
    for spout, bolts in waiting_bolts.items():
        text = (
            f"{_describe_wait(bolts, spout)}, which is idle. Another source has finished with later rows, but the "
            "watermark only advances in real time from the last row of an idle source."
        )
        cure = f"To let time go on, make `{spout}` emit a newer row, or finish."
        yield Finding.of(Verdict.HEALTHY, KIND, text, cure, spout)


def find_waits_for_histories(now: Statistics) -> Iterator[Finding]:
    """Yield a note for each spout with `after` that has not started, with the state that piles up meanwhile."""
    components = now.components
    for spout in components:
        history = clock_of(components, spout).after
        if not history:
            continue
        text = f"`{spout}` is waiting until all rows of `{history}` have been processed."
        for name, bolt in components.items():
            if bolt.state is not None and has_waiting_work(bolt) and origin_of(components, name) == spout:
                text += f" It holds back the watermark of `{name}`, whose state has {bolt.state.bytes / 1e6:,.1f} MB."
        yield Finding.of(Verdict.HEALTHY, KIND, text, "", spout)


def find_waits_for_tables(now: Statistics, findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield a note for each bolt whose rows wait for a table, unless one of the `findings` is about such a wait."""
    if not now.standstill or any(finding.kind in (KIND, "standstill") for finding in findings):
        return
    for name, component in now.components.items():
        clock = clock_of(now.components, name)
        is_overdue = waits_for_time(component) and clock.still_s >= LATELY_S  # until then, the table may be loading
        if is_overdue and (clock.awaited_spouts or clock.awaited_bolts):
            yield Finding.of(Verdict.HEALTHY, KIND, explanation(now.components, name), "", name)


def _describe_wait(bolts: list[str], spout: str) -> str:
    return f"The results of {listed([f'`{bolt}`' for bolt in bolts])} are waiting for `{spout}`"
