"""`Totals` keeps running aggregates, and releases those that a batch has changed."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any

import numpy as np
import pyarrow as pa

from rainband import MapState, State, Tuple
from rainband.sql.plan import DUE, GROUP, LAST
from rainband.sql.running.groups import has_float_key, spellings, unsigned
from rainband.sql.running.hold import StageBolt, StageOperator
from rainband.sql.running.tables import EXACT, UNFIT, Arrow, with_column


def merged(merge: str, total: Any, value: Any) -> Any:
    """As DuckDB's sum, min or max: NULL is left out, and NaN is the greatest number."""
    if total is None or value is None:
        return value if total is None else total
    if merge == "sum":
        return EXACT.add(total, value) if Decimal in (type(total), type(value)) else total + value
    is_greater = value != value or value > total
    return value if is_greater == (merge == "max") else total


def _values_of(column: Any) -> list[Any]:
    """DuckDB sums integers as decimals, which take twenty times as long to convert. So they become integers again."""
    if pa.types.is_decimal(column.type) and column.type.scale == 0:
        with suppress(pa.ArrowInvalid):  # one of them has more than 64 bits
            column = column.cast(pa.int64())
    values: list[Any] = column.to_pylist()
    return values


def _column_of(values: Sequence[Any], kind: Any) -> Any:
    if pa.types.is_decimal(kind) and set(map(type, values)) == {int}:
        with suppress(*UNFIT):
            return pa.array(values, pa.int64()).cast(kind)
    return pa.array(values, kind)


class TotalsOperator(StageOperator):
    def __init__(self, bolt: Totals) -> None:
        super().__init__(bolt)
        self.waits = False
        self.has_float_key = has_float_key(self.holding.sides[0])

    def receive_batch(self, tups: list[Tuple]) -> None:
        """All buckets at once, so that the next step needs only one call of DuckDB for them."""
        for tup in tups:
            self.scope.select(tup)
            self.receive(tup)

    def receive(self, tup: Tuple) -> None:
        table, older = tup.values[-1].select([*self.holding.sides[0].columns, LAST]), self.bolt.totals or None
        self.bolt.context.count_rows(executed=len(table) - 1)
        names = sorted(self.holding.merges)
        if self.has_float_key:
            table = self._as_stored(table)
        merges, rows = [self.holding.merges[name] for name in names], []
        for group, *values in zip(*[_values_of(table[name]) for name in (GROUP, *names)], strict=True):
            self.scope.enter(group)
            known = self.bolt.total
            if known is None and older is not None:
                known = older.pop(group, None)
            rows.append(tuple(values if known is None else map(merged, merges, known, values)))
            self.bolt.total = rows[-1]
        self.scope.enter(None)
        for name, column in zip(names, zip(*rows, strict=True), strict=True):
            table = with_column(table, name, _column_of(column, table[name].type))
        if self.has_float_key:  # two rows may have been one group, whose total the last one has
            table = table.take(list({group: place for place, group in enumerate(table[GROUP].to_pylist())}.values()))
        self.bolt.version += 1
        self.release(0, 0, [[with_column(table, DUE, np.full(len(table), self.bolt.version))]])

    def _as_stored(self, table: Arrow) -> Arrow:
        """The rows with each zero in their key signed as it was first stored, which is how the sink has it."""
        given, chosen = table[GROUP].to_pylist(), dict[str, str]()
        for group in given:
            if "0.0" in group and unsigned(group) not in chosen:
                chosen[unsigned(group)] = self._merge_spellings(group)
        groups = [chosen.get(unsigned(group), group) for group in given] if chosen else given
        if groups == given:
            return table
        for place, key in enumerate(self.holding.sides[0].keys):
            if pa.types.is_floating(table[key].type):
                values = table[key].to_pylist()
                for index in [index for index, value in enumerate(values) if value == 0]:
                    values[index] = json.loads(groups[index])[place]
                table = with_column(table, key, pa.array(values, table[key].type))
        return with_column(table, GROUP, pa.array(groups, table[GROUP].type))

    def _merge_spellings(self, group: str) -> str:
        """Returns the spelling that has the total. Up to release 0.3.0, each could have a total of its own."""
        texts, totals, older = spellings(group), {}, self.bolt.totals or None
        if len(texts) == 1:
            return group
        for text in texts:
            self.scope.enter(text)
            total = self.bolt.total
            if total is None and older is not None:
                total = older.get(text)
            if total is not None:
                totals[text] = total
        first, *others = totals or [group]
        merges = [merge for _, merge in sorted(self.holding.merges.items())]
        for text in others:
            totals[first] = tuple(map(merged, merges, totals[first], totals[text]))
            self.scope.enter(text)
            del self.bolt.total
            if older is not None:
                older.pop(text, None)
        if others:
            self.scope.enter(first)
            self.bolt.total = totals[first]
        self.scope.enter(None)
        return first


class Totals(StageBolt, operator=TotalsOperator):
    """Each group is a record with a `total`. Earlier releases kept all in `totals`; they move when they change."""

    total = State[tuple[Any, ...] | None](None)
    totals = MapState[str, tuple[Any, ...]]()
    version = State(0)

    def _is_running_aggregate(self) -> bool:
        return True
