"""`PatternBolt` finds a pattern among the tuples of each key."""

from __future__ import annotations

from typing import Any

from rainband import ListState, StatefulBolt, Tuple
from rainband.core.durations import Seconds, in_seconds
from rainband.patterns.match import Match
from rainband.patterns.operator import PatternOperator
from rainband.patterns.pattern import Pattern


class PatternBolt(StatefulBolt, operator=PatternOperator):
    """A bolt that detects `pattern` in each key's tuples, and calls `match` for each match.

    Pass the options as arguments, or set them as attributes of a subclass. `lateness_s` is how far out of order the
    input may be. Conditions receive tuples in event-time order. A match's key is a tuple only if it consists of several
    fields.
    """

    pattern: Pattern
    within_s: Seconds
    """The maximum time from the first element of a match to its last, inclusive."""
    overlap: bool = False
    """Whether matches may overlap. If False, a match discards the key's other partial matches."""
    max_attempts: int = 1000
    """The maximum number of partial matches per key. Those at the same point of the pattern count as one, up to 100
    times this limit, unless a condition receives the match. If one is dropped, its first element is dead-lettered."""

    outputs: Any = ("key", "start", "end", "elements")
    in_order = True
    _attempts = ListState[Any]()

    def __init__(
        self,
        pattern: Pattern | None = None,
        within_s: Seconds | None = None,
        lateness_s: Seconds | None = None,
        *,
        overlap: bool | None = None,
        max_attempts: int | None = None,
    ) -> None:
        given = {"pattern": pattern, "within_s": in_seconds(within_s), "lateness_s": in_seconds(lateness_s)}
        given |= {"overlap": overlap, "max_attempts": max_attempts}
        vars(self).update({name: value for name, value in given.items() if value is not None})

    def match(self, match: Match[Any, Any]) -> None:
        """Called once for each match. Emitted tuples have the event time `match.end`.

        By default, this emits the match's key, start, end and elements, with each tuple converted to a dict.
        """
        elements = {name: list(map(_plain, found)) for name, found in match.elements.items()}
        self.emit([match.key, match.start, match.end, elements])

    def element_of(self, tup: Tuple) -> Any:
        """Convert a tuple to the element that conditions and matches receive. Defaults to the tuple itself."""
        return tup


def _plain(element: Any) -> Any:
    return dict(zip(element.fields, element.values, strict=True)) if isinstance(element, Tuple) else element
