"""Finds the rows from before a deploy that lack a field which the new version of their sink needs. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from rainband.errors import FailTuple
from rainband.topology.components import Sink
from rainband.topology.tuples import Tuple

FilledField = tuple[str, str, str]
"""A component, one of its streams, and a field that is None in older rows because they did not have it."""

LACKS_FIELD = (
    "the row is older than the last deploy, and lacks the field {!r} that the sink now needs. A replay gives it None"
)


class MissingFields:
    """The `filled` fields that one sink needs, such as those of its key."""

    def __init__(self, sink: Sink) -> None:
        self.needed = set(sink.required_input_fields).difference(sink.nullable_input_fields).union(sink.key)
        self.filled: list[FilledField] = []

    def add(self, filled: Iterable[FilledField]) -> None:
        self.filled += [(component, stream, field) for component, stream, field in filled if field in self.needed]

    def check(self, tup: Tuple) -> FailTuple | None:
        """Return the reason to dead-letter a restored row, or None if it can be written."""
        for component, stream, field in self.filled:
            if tup.component == component and tup.stream == stream and tup[field] is None:
                return FailTuple(LACKS_FIELD.format(field))
        return None
