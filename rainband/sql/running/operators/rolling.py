"""The step for count, sum, avg, min and max over RANGE frames. Its rows come in order of time, with all their peers.

Up to 0.18.0, the rows of such frames were in the store "summary". Each batch converts those of its own keys, and then
some more, until that store is empty. A step that has other calls too, such as `lag`, goes on keeping their rows there.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from functools import cached_property
from typing import Any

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
from rainband.sql.running.hashing import distinct_hashes
from rainband.sql.running.keep import SWEPT_ROWS, Keep, KeepOperator, SummaryOperator
from rainband.sql.running.tables import Arrow, combined, with_column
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

    @cached_property
    def schema(self) -> Any:
        return self.bolt.connection.sql(empty(self.frames.columns)).to_arrow_table().schema

    def revise(self, *sides: Arrow) -> Arrow:
        if not len(sides[0]):
            return sides[0]
        rows = self.prepare_rows(sides[0])
        return self.add_features(rows, self.take_earlier_rows(rows))

    def add_features(self, rows: Arrow, earlier: Arrow) -> Arrow:
        """Return the results for prepared `rows`. A key without totals starts with its `earlier` rows."""
        newest = int(rows[MICROS].to_numpy().max())
        if len(earlier):
            newest = max(newest, int(earlier[MICROS].to_numpy().max()))
            for key, own in self.group_by_key(earlier):
                if not self.rolling.has_key(key):
                    self.rolling.add_batch(key, own, [[] for _ in self.frames.features])
        columns: list[list[Any]] = [[] for _ in self.frames.features]
        for key, own in self.group_by_key(rows):
            self.rolling.add_batch(key, own, columns)
        self.scope.time = newest / SECOND  # from which the records of this call age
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

    def take_earlier_rows(self, batch: Arrow) -> Arrow:
        """Return the prepared rows that 0.18.0 has kept for the keys of a batch, and some that leave its store now."""
        hashes = distinct_hashes(batch)
        taken = [self.summaries.take_next(SWEPT_ROWS) for _ in self.buckets_in(hashes) if self.read("summary")]
        return self.prepare_kept_rows(combined([*taken, self.read_unconverted(batch)])) if taken else batch[:0]

    def prepare_kept_rows(self, kept: Arrow) -> Arrow:
        """As `prepare_rows`, for rows of the store "summary". Without rows, the result has other columns."""
        rows = self.summaries.net(kept)
        rows = rows.filter(pc.invert(rows[IS_TOTAL]))
        if not len(rows):
            return rows
        return self.prepare_rows(rows.take(np.repeat(np.arange(len(rows)), rows[WEIGHT].to_numpy())))

    def read_unconverted(self, batch: Arrow) -> Arrow:
        """Return what the store "summary" has for those keys of a prepared batch that have no head."""
        hashes, start, found = batch[HASH].to_numpy(), 0, []
        for key, own in self.group_by_key(batch):
            if not self.rolling.has_key(key):
                found.append(int(hashes[start]))
            start += len(own)
        return self.summaries.get(np.unique(np.array(found, np.uint64)))


class RollingAndTailOperator(RollingOperator, SummaryOperator):
    """Computes the other calls from their tail, and then adds the frames."""

    def layout(self) -> dict[str, str]:
        return SummaryOperator.layout(self)

    def keys_and_windows(self, rows: Mapping[str, int], timers: int) -> tuple[int, int]:
        return SummaryOperator.keys_and_windows(self, rows, timers)

    def revise(self, *sides: Arrow) -> Arrow:
        (rows,) = sides
        if not len(rows):
            return rows
        earlier = self.prepare_kept_rows(self.read_unconverted(self.prepare_rows(rows)))  # before the tail is cut
        rows = SummaryOperator.revise(self, rows)
        return self.add_features(self.sort_by_key(rows), earlier) if len(rows) else rows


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
