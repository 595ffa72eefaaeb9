"""Chooses the kind of a column from its values: the narrowest that holds all of them exactly. Pure."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterable
from datetime import date, datetime
from decimal import Decimal
from typing import Any

from rainband.connectors.database.sink.changes import Change
from rainband.connectors.database.sink.columns import Column, Kind
from rainband.formats.plain import PLAIN, plain
from rainband.messaging.codec.columns import types_of
from rainband.sinks.refused_rows import VALUE_ERRORS

KINDS: dict[type, Kind] = {
    bool: Kind.BOOLEAN, int: Kind.INTEGER, float: Kind.FLOAT, Decimal: Kind.DECIMAL, bytes: Kind.BYTES,
    date: Kind.DATE, datetime: Kind.TIMESTAMP, list: Kind.JSON, dict: Kind.JSON,
}  # fmt: skip
NUMBERS = [Kind.BOOLEAN, Kind.INTEGER, Kind.FLOAT, Kind.DECIMAL]  # from narrow to wide


def kind_of(plain_type: type, is_key: bool) -> Kind:
    kind = KINDS.get(plain_type, Kind.TEXT)
    return Kind.TEXT if is_key and kind is Kind.JSON else kind  # JSON cannot be indexed


class Guess:
    """What the values of one field in a batch say about its column."""

    def __init__(self, name: str, changes: Iterable[Change], is_key: bool) -> None:
        self.is_key = is_key
        self.values: list[Any] = []
        self.types: set[type] = set()
        self.changes = [change for change in changes if name in change.columns]
        for change in self.changes:
            self.values += change.columns[name]
            self.types.update(change.types[name])
        if not self.types <= PLAIN:
            given, self.values = self.values, []
            for value in given:
                with contextlib.suppress(*VALUE_ERRORS):  # it fits no column, and will be a dead letter
                    self.values.append(plain(value))
            self.types = types_of(self.values)

    @property
    def has_zones(self) -> bool:
        """False only if all values are times without a zone."""
        return self.types != {datetime} or any(moment.tzinfo for moment in filter(None, self.values))

    def choices(self, held: Kind | None = None) -> list[Kind]:
        """The kinds for these values and those that the column `held` before, from narrow to wide."""
        kinds = {kind_of(each, self.is_key) for each in self.types} | ({held} if held else set())
        if kinds and kinds <= set(NUMBERS):
            found = NUMBERS[max(map(NUMBERS.index, kinds)) :]
            found = [kind for kind in found if kind is not Kind.FLOAT or kind in kinds]
        else:
            found = list(kinds) if len(kinds) == 1 else []
        # A database spells other keys differently than Python does, so as text they would become new keys.
        if held is Kind.BYTES or (self.is_key and held not in (None, Kind.INTEGER, Kind.DATE)):
            return found
        return [*found, Kind.TEXT]

    def fits(self, column: Column) -> bool:
        """Whether a column of one of the `choices` is wide enough. NaN is no reason to give up a column of numbers."""
        if column.kind not in NUMBERS:
            return True
        with contextlib.suppress(ValueError):
            for change in self.changes:
                change.stored(column)
            return True
        try:
            column.stored(list(filter(_is_finite, self.values)), self.types)
        except ValueError:
            return False
        return True


def _is_finite(value: Any) -> bool:
    return value.is_finite() if type(value) is Decimal else type(value) is not float or math.isfinite(value)
