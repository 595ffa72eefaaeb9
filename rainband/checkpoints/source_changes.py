"""Explains what a deploy does, and does not do, for a spout whose options have changed. Pure.

A *start* is "earliest", "latest", "committed", a time in ISO 8601, or a position in the source's own terms. A change
capture source without a snapshot has CHANGES_ONLY. It is "" if the spout has no such option, or if that is not known.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime

CHANGES_ONLY = "changes only"
PLACES = {
    "": "from the beginning",
    "earliest": "from the beginning",
    "latest": "from the end, so it skips what the source already has",
    "committed": "from the offsets of its consumer group",
    CHANGES_ONLY: "from the next change, without the rows that already exist",
}


def start_text(start: str | float | datetime) -> str:
    """Convert the value of a `start` option to a start."""
    if isinstance(start, str):
        return start
    try:
        moment = start.astimezone(UTC) if isinstance(start, datetime) else datetime.fromtimestamp(start, UTC)
        return moment.isoformat()
    except (ValueError, OverflowError, OSError, TypeError):
        return str(start)


def describe_start(start: str) -> str:
    """Where a spout without a position reads, such as "from the beginning"."""
    return PLACES.get(start, f"from {start}")


def start_notices(spout: str, before: str, now: str) -> Iterator[str]:
    """The notice for a spout that keeps its position although its start has changed."""
    is_changed = before != now if before else now not in PLACES
    if is_changed and now and CHANGES_ONLY not in (before, now):
        yield (
            f"the spout {spout} resumes at its position, so start={now} is ignored, except for new topics or "
            f"streams. To start there, deploy with --drop-state {spout}"
        )


def field_notices(spout: str, before: Sequence[str], now: Sequence[str]) -> Iterator[str]:
    """The notice for a change capture spout that keeps its position although it has new fields."""
    if added := [name for name in now if name not in before]:
        yield (
            f"the rows that the spout {spout} has already read lack the new field {', '.join(added)}, so a mirror has "
            f"NULL there until they change. To read them again from a snapshot, deploy with --drop-state {spout}"
        )
