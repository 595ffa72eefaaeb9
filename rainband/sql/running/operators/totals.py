"""`Totals` keeps running aggregates, and releases those that a batch has changed."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import islice
from typing import Any, override

import numpy as np
import pyarrow as pa

from rainband import MapState, State, Tuple
from rainband.sql.decimals import EXACT
from rainband.sql.plan import DUE, GROUP, LAST
from rainband.sql.running.operators.append_only import StageBolt, StageOperator
from rainband.sql.running.operators.earlier_state import list_bucket_keys, move_totals_to_records
from rainband.sql.running.operators.group_keys import has_float_key, spellings, unsigned
from rainband.sql.running.tables import SLICED_ROWS, UNFIT, Arrow, combined, with_column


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
        self.columns = [*self.holding.sides[0].columns, LAST]
        self.names = sorted(self.holding.merges)

    @override
    def _list_keys_to_convert(self) -> list[object]:
        return list_bucket_keys(self.bolt.buckets) if self.scope._count_rows("totals") else []

    @override
    def _convert_restored(self) -> bool:
        move_totals_to_records(self.bolt, self.scope)
        return False

    def receive_batch(self, tups: list[Tuple]) -> None:
        """All buckets at once, so that the next step needs only one call of DuckDB for them."""
        if self.has_float_key or sum([len(tup.values[-1]) for tup in tups]) > SLICED_ROWS:
            for tup in tups:
                self.scope.select(tup)
                self.receive(tup)
        else:
            self._receive_small(tups)

    def receive(self, tup: Tuple) -> None:
        table = tup.values[-1].select(self.columns)
        self.bolt.context.count_rows(executed=len(table) - 1)
        if self.has_float_key:
            table = self._as_stored(table)
        table = self._with_totals(table, self._add(self._partials(table)))
        if self.has_float_key:  # two rows may have been one group, whose total the last one has
            table = table.take(list({group: place for place, group in enumerate(table[GROUP].to_pylist())}.values()))
        self.release(0, 0, [[with_column(table, DUE, np.full(len(table), self.bolt.version))]])

    def _receive_small(self, tups: list[Tuple]) -> None:
        """Convert all buckets together, because each call of Arrow costs as much as dozens of rows."""
        pieces = [tup.values[-1] for tup in tups]
        table = combined(pieces).select(self.columns)
        partials = self._partials(table)
        totals, versions = [], []
        for tup, piece in zip(tups, pieces, strict=True):
            self.scope.select(tup)
            totals += self._add(islice(partials, len(piece)))
            versions += [self.bolt.version] * len(piece)
        table = with_column(self._with_totals(table, totals), DUE, pa.array(versions, pa.int64()))
        start = 0
        for tup, piece in zip(tups, pieces, strict=True):
            self.scope.select(tup)
            self.bolt.emit([*self.bolt.key, 0, 0, [table.slice(start, len(piece))]])
            start += len(piece)
        self.bolt.context.count_rows(executed=len(table) - len(tups), emitted=len(table) - len(tups))

    def _partials(self, table: Arrow) -> Iterator[tuple[Any, ...]]:
        """Each row's group, followed by its partial aggregates."""
        return zip(*[_values_of(table[name]) for name in (GROUP, *self.names)], strict=True)

    def _add(self, partials: Iterable[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
        """Add them to the selected bucket, which gets a new version. Returns the total after each."""
        merges = [self.holding.merges[name] for name in self.names]
        totals = []
        for group, *values in partials:
            self.scope.enter(group)
            known = self.bolt.total
            totals.append(tuple(values if known is None else map(merged, merges, known, values)))
            self.bolt.total = totals[-1]
        self.scope.enter(None)
        self.bolt.version += 1
        return totals

    def _with_totals(self, table: Arrow, totals: list[tuple[Any, ...]]) -> Arrow:
        for name, column in zip(self.names, zip(*totals, strict=True), strict=True):
            table = with_column(table, name, _column_of(column, table[name].type))
        return table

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
        texts, totals = spellings(group), {}
        if len(texts) == 1:
            return group
        for text in texts:
            self.scope.enter(text)
            if (total := self.bolt.total) is not None:
                totals[text] = total
        first, *others = totals or [group]
        merges = [merge for _, merge in sorted(self.holding.merges.items())]
        for text in others:
            totals[first] = tuple(map(merged, merges, totals[first], totals[text]))
            self.scope.enter(text)
            del self.bolt.total
        if others:
            self.scope.enter(first)
            self.bolt.total = totals[first]
        self.scope.enter(None)
        return first


class Totals(StageBolt, operator=TotalsOperator):
    """Each group is a record with a `total`. `totals` is only restored: see earlier_state.py."""

    total = State[tuple[Any, ...] | None](None)
    totals = MapState[str, tuple[Any, ...]]()
    version = State(0)

    @override
    def _is_running_aggregate(self) -> bool:
        return True
