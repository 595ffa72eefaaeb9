"""The events of a topology's timeline as text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from msgspec.structs import replace

if TYPE_CHECKING:
    from rainband.records.events import Event


def fold_old_errors(events: Sequence[Event]) -> list[Event]:
    """Return the events with one line in place of all errors that a version has in common with earlier ones."""
    counts = Counter(event.submitted_at for event in events if event.is_old_error)
    folded = []
    for event in events:
        if not event.is_old_error:
            folded.append(event)
        elif count := counts.pop(event.submitted_at, 0):
            errors = "1 earlier error continues" if count == 1 else f"{count} earlier errors continue"
            folded.append(replace(event, text=f"{errors} (see events --all)", error=None))
    return folded


def describe_event(event: Event) -> str:
    """Return the text of an event, with the size of a crash loop."""
    if event.count == 1:
        return event.text
    workers = f" on {len(event.workers)} workers" if len(event.workers) > 1 else ""
    return f"{event.text} ({event.count:,} times{workers} until {local_time(event.last_at)})"


def local_time(at: float) -> str:
    return datetime.fromtimestamp(at, UTC).astimezone().isoformat(" ", "seconds")
