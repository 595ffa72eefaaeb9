"""`LookupBolt` gives each tuple the newest row of a table that arrives as a stream."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property

from rainband import State, StatefulBolt, Tuple
from rainband.joins.key_types import LOOKUP_SIDES, KeyTypes, bare
from rainband.joins.operator import has_none


class LookupBolt(StatefulBolt):
    """Subscribe to the `table` and the other inputs by the same key. Their tuples wait until the table has caught up.

    The newest row is the one that was received last. The table's event time holds no watermark back.
    """

    table: str | tuple[str, str] = ""
    """The input that has the table's rows: a component, or a pair (component, stream)."""
    delete_if: Mapping[str, object] = {}
    """A row of the table with these values removes its key, such as {"op": "delete"} for PostgresChanges."""
    match_none: bool = True
    """If False, a key that has None in it finds no row, as in SQL."""

    row = State[Tuple | None](None)

    @property
    def side_inputs(self) -> Sequence[str | tuple[str, str]]:  # type: ignore[override]
        return [self.table]

    def match(self, tup: Tuple, row: Tuple | None) -> None:
        """Called for each tuple of the other inputs, with the row of its key or None."""
        raise NotImplementedError(f"{type(self).__name__} must define match(self, tup, row)")

    def sides_are_ready(self) -> bool:
        return self.has_caught_up(self.table)

    @cached_property
    def _key_types(self) -> KeyTypes:
        return KeyTypes(self._task_context, LOOKUP_SIDES)

    def execute(self, tup: Tuple) -> None:
        source = tup.component, tup.stream
        is_element = self.table != source and (self.table, "default") != source
        if not self._key_types.have_met:
            self._key_types.note(is_element, bare(self.key))
        if is_element:
            self.match(tup, self.row)
        elif self.delete_if and all(tup[name] == value for name, value in self.delete_if.items()):
            del self.row
        elif self.match_none or not has_none(self.key):
            self.row = tup
