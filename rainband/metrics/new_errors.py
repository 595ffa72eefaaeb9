"""Tells the errors that began with a deploy from those that the previous version had too. Pure.

An error is old if its component raised the same exception from the same line of code, or with the same message apart
from the data in it. Either is enough, because a deploy may edit the line, and the message may vary with each row.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass

from msgspec.structs import replace

from rainband.metrics.causes import pattern_of
from rainband.records.heartbeats import ErrorRecord

BLAME_S = 600.0  # an error that first occurs later is not attributed to the deploy
PLACE = re.compile(r"(\w+) in (.+):(\d+)")  # see `cause_of`

Trait = tuple[str, str]
"""A component, and a message pattern or a line of code by which one of its errors is recognized."""


@dataclass(frozen=True)
class Deploy:
    """The deploy that started the running version, and what is known about the errors before it."""

    at: float
    """When it was submitted, in wall time."""
    old_errors: Set[Trait]
    kept_components: Set[str]
    """The components of both versions. All others count as one, because they may only have been renamed."""
    rollback_to: int
    """The version that it replaced, or 0 if it was itself a rollback."""
    needs_old_state: bool = False
    """Whether it may have discarded state, so that only a rollback with state undoes it."""

    def mark(self, errors: Iterable[ErrorRecord]) -> tuple[ErrorRecord, ...]:
        """Return the errors with `is_new` set."""
        return tuple([replace(error, is_new=self._has_brought(error)) for error in errors])

    def _has_brought(self, error: ErrorRecord) -> bool:
        if not self.rollback_to or not error.count or (error.first_at or error.at) > self.at + BLAME_S:
            return False
        return self.old_errors.isdisjoint(traits_of([error], self.kept_components))


def traits_of(errors: Sequence[ErrorRecord], kept_components: Set[str]) -> Iterator[Trait]:
    """Yield everything by which these errors are recognized in another version."""
    for error in errors:
        component = error.component if error.component in kept_components else ""
        yield component, pattern_of(error.error)
        if place := PLACE.fullmatch(error.cause):
            exception, file, line = place.groups()
            if code := re.search(rf'{re.escape(file)}", line {line}, .*\n    (.+)', error.traceback):
                yield component, f"{exception} from {code[1]}"
        elif error.cause and not error.code:  # a row that a spout gave up, whose cause has no data
            yield component, error.cause
