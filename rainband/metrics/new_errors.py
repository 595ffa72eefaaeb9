"""Tells the errors that began with a deploy from those that the previous version had too. Pure.

An error is old if its component raised the same exception from the same line of code, or with the same message apart
from the data in it. Either is enough, because a deploy may edit the line, and the message may vary with each row.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from rainband.metrics.causes import pattern_of
from rainband.records.heartbeats import ErrorRecord
from rainband.records.record import Record

BLAME_S = 600.0  # an error that first occurs later is not attributed to the deploy
PLACE = re.compile(r"(\w+) in (.+):(\d+)")  # see `cause_of`

FirstSeen = Mapping[str, Mapping[int, float]]
"""When the errors of one version first occurred, in wall time, by component and fingerprint."""


class Blame(Record, frozen=True):
    """A deploy whose errors have dead-lettered rows on their way to a window."""

    good_version: int
    """The version before it."""
    last_version: int
    """The latest version that had those errors."""
    rows: int
    fingerprints: tuple[int, ...]


class Deploy(Record, frozen=True):
    """The deploy that started the running version, and what is known about the errors before it."""

    at: float
    """When it was submitted, in wall time."""
    old_errors: tuple[tuple[str, int], ...] = ()
    """The component and fingerprint of each."""
    kept_components: tuple[str, ...] = ()
    """The components of both versions. All others count as one, named "", because they may only have been renamed."""
    rollback_to: int = 0
    """The version that it replaced, or 0 if it was itself a rollback."""
    needs_old_state: bool = False
    """Whether it may have discarded state, so that only a rollback with state undoes it."""
    letters_before: dict[str, int] = {}
    """The totals of dead letters with which it started, by component."""
    earlier_blame: Blame | None = None
    """An earlier deploy whose dead letters are still missing from the windows."""

    def mark(self, errors: Iterable[ErrorRecord], first_seen: FirstSeen) -> tuple[ErrorRecord, ...]:
        """Return the errors with `is_new` set."""
        return tuple([replace(error, is_new=self._has_brought(error, first_seen)) for error in errors])

    def _has_brought(self, error: ErrorRecord, first_seen: FirstSeen) -> bool:
        if not self.rollback_to or not error.count:
            return False
        fingerprints = list(fingerprints_of(error))
        times = first_seen.get(error.component, {})
        first_at = min(error.first_at or error.at, *[times.get(fingerprint, error.at) for fingerprint in fingerprints])
        component = error.component if error.component in self.kept_components else ""
        is_old = any((component, fingerprint) in self.old_errors for fingerprint in fingerprints)
        return first_at <= self.at + BLAME_S and not is_old


def fingerprints_of(error: ErrorRecord) -> Iterator[int]:
    """Yield everything by which an error is recognized in another version, as checksums, which hold no users' data."""
    texts = [pattern_of(error.error)]
    if place := PLACE.fullmatch(error.cause):
        exception, file, line = place.groups()
        if code := re.search(rf'{re.escape(file)}", line {line}, .*\n    (.+)', error.traceback):
            texts.append(f"{exception} from {code[1]}")
    elif error.cause and not error.code:  # a row that a spout gave up, whose cause has no data
        texts.append(error.cause)
    return (zlib.crc32(text.encode(errors="replace")) for text in texts)
