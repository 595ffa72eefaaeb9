"""Decides which events of a timeline repeat an earlier one, and merges them. Pure.

An error is one event per version and cause. Deaths with one cause that follow each other closely are one crash loop.
"""

from __future__ import annotations

from msgspec.structs import replace

from rainband.records.events import Event, EventKind
from rainband.runtime.health.error_causes import pattern_of

CRASH_LOOP_GAP_S = 300.0  # a supervisor waits up to a minute before a restart, and a start may take minutes to fail
WORKERS_MAX = 20


def repeat_key(event: Event) -> str:
    """Return what the repeats of an event have in common, or '' if it has none."""
    if event.error is None:
        return ""
    cause = event.error.cause or pattern_of(event.error.error)
    return f"{event.submitted_at} {event.error.component} {cause}"


def merge_repeat(earlier: Event, event: Event) -> Event | None:
    """Return one event for two with the same kind and key, or None if they are separate."""
    assert earlier.error is not None
    assert event.error is not None
    error = replace(earlier.error, first_at=earlier.at, at=max(earlier.error.at, event.error.at))
    if event.kind == EventKind.ERROR:
        # A repeat has the total so far, or starts from 1 again if Nimbus has forgotten the cause.
        return replace(earlier, error=replace(error, count=max(error.count, event.error.count)))
    if event.at > earlier.last_at + CRASH_LOOP_GAP_S:
        return None
    if event.last_at == earlier.last_at and set(event.workers) <= set(earlier.workers):
        return earlier  # a supervisor has sent it again, to a Nimbus that has restarted since
    deaths = earlier.count + event.count
    return replace(
        earlier,
        count=deaths,
        last_at=max(earlier.last_at, event.last_at),
        workers=tuple(dict.fromkeys([*earlier.workers, *event.workers]))[:WORKERS_MAX],
        error=replace(error, count=deaths),
    )
