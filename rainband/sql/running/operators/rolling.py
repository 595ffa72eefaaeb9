"""The step for count, sum, avg, min and max over RANGE frames. Its rows come in order of time, with all their peers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from functools import cached_property
from typing import Any, override

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from rainband import Scope, State
from rainband.sql.database import Function, empty
from rainband.sql.plan import (
    HASH,
    IS_TOTAL,
    MICROS,
    SECOND,
    TIME,
    WEIGHT,
    Frames,
    Revision,
    Static,
    operand_name,
    side_name,
)
from rainband.sql.running.keep import Keep, KeepOperator, SummaryOperator
from rainband.sql.running.operators.earlier_state import list_bucket_keys, read_earlier_rows, take_earlier_rows
from rainband.sql.running.tables import Arrow, with_column
from rainband.windows.features import choose_ttl, list_operands
from rainband.windows.rolling import Rolling, Row

WITH_HISTORY = (
    "Change it back, or submit it under another name, with sources that start at least its longest range ago. With "
    "--drop-state, its results would be too low until that range has passed"
)


def lower(one: Any, other: Any) -> Any:
    """In SQL, NaN is higher than all numbers."""
    return other if other < one or (one != one and other == other) else one


def higher(one: Any, other: Any) -> Any:
    return other if other > one or (other != other and one == one) else one


def list_values(column: Any) -> list[Any]:
    """Return what `to_pylist` does, which takes several times as long for numbers and text."""
    is_number = pa.types.is_integer(column.type) or pa.types.is_floating(column.type)
    is_simple = pa.types.is_string(column.type) or (is_number and column.null_count == 0)
    values: list[Any] = column.to_numpy().tolist() if is_simple else column.to_pylist()
    return values


def make_column(values: list[Any], kind: Any) -> Any:
    if pa.types.is_floating(kind) and Decimal in set(map(type, values)):  # the mean of decimals is a float too
        values = [None if value is None else float(value) for value in values]
    return pa.array(values, kind)


class RollingOperator(KeepOperator):
    def __init__(self, bolt: KeepRolling) -> None:
        super().__init__(bolt)
        assert self.revision.frames is not None
        self.frames: Frames = self.revision.frames

    def layout(self) -> dict[str, str]:
        """Its calls may change, so a deploy compares its `Basis` instead. The step above it has the same columns."""
        layout = {entry: text for entry, text in super().layout().items() if entry not in ("step", "content")}
        return layout | {"advice": WITH_HISTORY}

    def keys_and_windows(self, rows: Mapping[str, int], timers: int) -> tuple[int, int]:
        return rows["_heads"], 0

    def open(self, scope: Scope) -> None:
        super().open(scope)
        heads, overflow = scope._record_editor("_heads"), scope._record_editor("_overflow")
        self.rolling = Rolling(list(self.frames.features.values()), heads, overflow, lower, higher)

    @override
    def _list_keys_to_convert(self) -> list[object]:
        return list_bucket_keys(self.bolt.buckets)

    @override
    def _convert_restored(self) -> bool:
        """Give each key without a head its rows from the store "summary", where releases up to 0.18.0 kept them."""
        earlier = self.fetch_earlier_rows()
        if earlier is None:
            return False
        rows = self.summaries.net(earlier)
        rows = rows.filter(pc.invert(rows[IS_TOTAL]))
        if len(rows):
            rows = self.prepare_rows(rows.take(np.repeat(np.arange(len(rows)), rows[WEIGHT].to_numpy())))
            for key, key_rows in self.group_by_key(rows):
                if not self.rolling.has_key(key):
                    self.rolling.add_batch(key, key_rows, [[] for _ in self.frames.features])
            self.age_records_from(rows)
        return True

    def fetch_earlier_rows(self) -> Arrow | None:
        return take_earlier_rows(self)

    @cached_property
    def schema(self) -> Any:
        return self.bolt.connection.sql(empty(self.frames.columns)).to_arrow_table().schema

    def revise(self, *sides: Arrow) -> Arrow:
        (rows,) = sides
        if not len(rows):
            return rows
        rows = self.prepare_batch(rows)
        return self.add_features(rows) if len(rows) else rows

    def prepare_batch(self, rows: Arrow) -> Arrow:
        """Return the rows of a batch with all columns but the features, sorted by key and time."""
        return self.prepare_rows(rows)

    def age_records_from(self, rows: Arrow) -> None:
        """Date the records of this call by the newest of these prepared rows. `select` would undo that."""
        self.scope.time = int(rows[MICROS].to_numpy().max()) / SECOND

    def add_features(self, rows: Arrow) -> Arrow:
        """Return the results for prepared `rows`."""
        columns: list[list[Any]] = [[] for _ in self.frames.features]
        for key, own in self.group_by_key(rows):
            self.rolling.add_batch(key, own, columns)
        self.age_records_from(rows)
        for name, values in zip(self.frames.features, columns, strict=True):
            rows = rows.append_column(name, make_column(values, self.schema.field(name).type))
        return with_column(rows, TIME, rows[MICROS]).select([*self.frames.columns, TIME]).sort_by(TIME)

    def prepare_rows(self, rows: Arrow) -> Arrow:
        """Return the rows with their MICROS and their operands, sorted by key and time."""
        batch = rows.select([*self.revision.sides[0].columns, HASH, WEIGHT])
        return self.sort_by_key(self.run(self.frames.prepare, {side_name(0): batch}))

    def sort_by_key(self, rows: Arrow) -> Arrow:
        return rows.sort_by([(name, "ascending") for name in (HASH, *self.revision.sides[0].keys, MICROS)])

    def group_by_key(self, rows: Arrow) -> Iterator[tuple[tuple[Any, ...], list[Row]]]:
        """Yield each key of prepared rows with its own, while the call is in its bucket."""
        operands = map(operand_name, range(len(list_operands(self.frames.features.values()))))
        values = list(zip(*[list_values(rows[name]) for name in (MICROS, *operands)], strict=True))
        keys = list(zip(*[list_values(rows[name]) for name in self.revision.sides[0].keys], strict=True))
        keys = keys or [()] * len(rows)
        for part in self.buckets_in(rows[HASH].to_numpy()):
            starts = [at for at in range(part.start + 1, part.stop) if keys[at] != keys[at - 1]]
            for start, stop in zip([part.start, *starts], [*starts, part.stop], strict=True):
                yield keys[start], values[start:stop]


class RollingAndTailOperator(RollingOperator, SummaryOperator):
    """Computes the other calls from their tail, and then adds the frames."""

    def layout(self) -> dict[str, str]:
        return SummaryOperator.layout(self)

    def keys_and_windows(self, rows: Mapping[str, int], timers: int) -> tuple[int, int]:
        return SummaryOperator.keys_and_windows(self, rows, timers)

    def fetch_earlier_rows(self) -> Arrow | None:
        return read_earlier_rows(self)

    def prepare_batch(self, rows: Arrow) -> Arrow:
        rows = SummaryOperator.revise(self, rows)
        return self.sort_by_key(rows) if len(rows) else rows


class KeepRolling(Keep, operator=RollingOperator):
    """`_heads` and `_overflow` are the records of `windows/rolling.py`."""

    _heads = State[Any](None)
    _overflow = State[Any](None)

    def __init__(
        self, revision: Revision, statics: Sequence[Static], functions: Sequence[Function], buckets: int, digest: str
    ) -> None:
        super().__init__(revision, statics, functions, buckets, digest)
        assert revision.frames is not None
        ttl_s = choose_ttl(revision.frames.features.values()) + revision.frames.lag / SECOND
        self._heads = State(None, ttl_s=ttl_s)
        self._overflow = State(None, ttl_s=ttl_s)


class KeepRollingAndTail(KeepRolling, operator=RollingAndTailOperator):
    pass
