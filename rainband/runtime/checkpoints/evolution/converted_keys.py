"""Finds stored text that a spout's new model would no longer produce. Pure.

    stored:  the key "7", from a CSV file without of=       new code:  of=Order, with `shop: int`, gives the key 7

The new code would never find the old state again, and a stored minimum or maximum could not be compared. The plans say
which fields are converted, but only the stored rows show whether these were text before.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from rainband.runtime.checkpoints.evolution.unloadable_values import state_mismatch
from rainband.runtime.checkpoints.files import SavedRows
from rainband.runtime.compatibility.mapping import NOWHERE, StateMapping
from rainband.state.keys import key_of_row
from rainband.topology.plan import ComponentPlan

NUMBER = re.compile(r"\s*[-+(]?[\d.,' ]*\d[\d.,' ]*(e[-+]?\d+)?\)?\s*", re.IGNORECASE)
TIME = re.compile(r"\s*(\d+[-/.: ]\w+|\w+ \d+,? \d{4}|\d{8}).*")
# The text that a type may have been written as. For other types, such as an enum, any text may.
WRITTEN_AS = {
    **dict.fromkeys(("int", "float", "Decimal"), NUMBER),
    **dict.fromkeys(("date", "datetime", "time"), TIME),
    "bool": re.compile(r"\s*(true|false|yes|no|[tfyn01])\s*", re.IGNORECASE),
}


class ConvertedKeys:
    """Checks the records of a savepoint for the new topology of a `mapping`."""

    def __init__(self, mapping: StateMapping) -> None:
        self.mapping = mapping
        self.converted: dict[str, dict[str, str]] = {}  # by new spout, the types of the fields that it converts now
        for old in mapping.old.components.values():
            new = mapping.new.components.get(mapping.component(old.id))
            if new is not None and new.converts and (old.converts is not None or new.has_model_of_stream):
                fields = {name: kind for name, kind in new.converts.items() if name not in (old.converts or {})}
                if fields:
                    self.converted[new.id] = fields

    def check(self, record: SavedRows) -> None:
        """Raises StoreError."""
        if not self.converted:
            return
        task, table, rows = record
        old = self.mapping.old.components[self.mapping.old.component_of[task]]
        if old.states.get(table, True) or (place := self.mapping.state(old.id, table)) == NOWHERE:
            return
        if self.mapping.is_confirmed(old.id):  # the user says that its keys are the same
            return
        bolt, live = self.mapping.new.components[place[0]], [row for row in rows if len(row) > 1]
        for spout, fields in self.converted.items():
            if bolt.id not in self.mapping.new.downstream(spout):
                continue
            keys = [key_of_row(row[0], old) for row in live]
            for text, field in converted_texts(keys, self._in_key(bolt, spout)):
                raise state_mismatch(
                    f"'{old.id}' has the key {text!r:.60} as text, but '{spout}' now converts the field '{field}' to "
                    f"{fields[field]}, so its state would not be found",
                    f"To keep the state, declare {field}: str in the model. To start without it, use --drop-state "
                    f"{old.id}. If its keys are still text, {self.mapping.advise_keeping(old.id)}",
                )
            compared = find_compared(bolt.layout.get("aggregate", ""), [row[1] for row in live])
            for text, field in converted_texts(compared, fields):
                raise state_mismatch(
                    f"'{old.id}' has compared text such as {text!r:.60}, but '{spout}' now converts fields such as "
                    f"'{field}' to {fields[field]}",
                    f"To start without that state, use --drop-state {old.id}. If it still compares text, "
                    f"{self.mapping.advise_keeping(old.id)}",
                )

    def _in_key(self, bolt: ComponentPlan, spout: str) -> dict[str, str]:
        """The converted fields from which the bolt's key may come. If nothing shows which, these are all of them."""
        named = [name for key in bolt.keyed_by for name in (*key.field.split(", "), *key.mentions)]
        emitted = {name for stream in self.mapping.new.components[spout].streams.values() for name in stream.fields}
        known = emitted.intersection(named if bolt.keyed_by else bolt.key_fields)
        return {name: kind for name, kind in self.converted[spout].items() if name in known or not known}


def find_compared(aggregate: str, stored: object) -> list[object]:
    """Return the parts of an aggregate's stored values that it will compare with later elements."""
    if aggregate in ("min", "max", "min_by", "max_by"):
        return [stored]
    if aggregate == "agg" and isinstance(stored, dict):  # by slot: see `streams/running/aggregation/multi_aggregate.py`
        return [value for slot, value in stored.items() if str(slot).startswith(("min(", "max("))]
    if aggregate == "agg" and isinstance(stored, tuple | list):
        return [value for part in stored for value in find_compared(aggregate, part)]
    return []


def converted_texts(values: object, types: dict[str, str]) -> Iterator[tuple[str, str]]:
    """The texts among the values, also inside tuples and lists, each with a field whose type it may stand for."""
    if isinstance(values, str):
        for field, kind in types.items():
            if kind not in WRITTEN_AS or WRITTEN_AS[kind].fullmatch(values):
                yield values, field
    elif isinstance(values, tuple | list) and types:
        for value in values:
            yield from converted_texts(value, types)
