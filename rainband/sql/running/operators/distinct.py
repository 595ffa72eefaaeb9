"""The step that recognizes new values for several DISTINCT aggregates over rows that only append.

Its rows have a column for each aggregate, and a value in one of them at most. Most of that is NULL, so the values are
stored apart from the summary, in narrow rows. They keep the hashes of their wide rows, and so their buckets.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any, override

import numpy as np
import pyarrow as pa

from rainband.sql.plan import HASH, OWNER, SUMMARY, WEIGHT, DistinctValues, side_name
from rainband.sql.running.hashing import are_lone, distinct_hashes, hashes_of, stable_order
from rainband.sql.running.keep import Keep, SummaryOperator
from rainband.sql.running.operators.earlier_state import list_bucket_keys, read_earlier_rows, take_earlier_rows
from rainband.sql.running.operators.store import Store
from rainband.sql.running.tables import Arrow, combined, filtered, with_column


def share_rows(values: Arrow, keys: list[str]) -> Any:
    """Return the number of the wide row for each narrow one. Values with equal keys and different owners share one.

    A value's rank counts the earlier ones with its keys and owner. So if a group has the owners 0, 0, 0 and 1, the
    ranks are 0, 1, 2 and 0, and its height is three rows.
    """
    groups = pa.array(hashes_of(values, keys)).dictionary_encode().indices.to_numpy().astype(np.int64)
    members = _choose_members(groups)
    if keys and not values.select(keys).take(members).take(groups).equals(values.select(keys)):
        return np.arange(len(values))  # other keys have the same hash
    owners = values[OWNER].to_numpy()
    cells = groups * (int(owners.max()) + 1) + owners
    sizes = np.bincount(cells)
    ranks = np.empty(len(values), np.int64)
    ranks[stable_order(cells)] = np.arange(len(values)) - np.repeat(sizes.cumsum() - sizes, sizes)
    heights = np.zeros(len(members), np.int64)
    np.maximum.at(heights, groups, ranks + 1)
    return (heights.cumsum() - heights)[groups] + ranks


def _choose_members(groups: Any) -> Any:
    """Return the index of one row of each group. The groups are numbered from 0, without gaps."""
    members = np.empty(groups.max() + 1, np.int64)
    members[groups] = np.arange(len(groups))
    return members


class DistinctOperator(SummaryOperator):
    """Emits each value once. The rows without a value carry the other aggregates."""

    @cached_property
    def distinct(self) -> DistinctValues:
        assert self.revision.distinct is not None
        return self.revision.distinct

    @cached_property
    def seen(self) -> Store:
        return self.store("values", self.distinct.columns)

    @override
    def _list_keys_to_convert(self) -> list[object]:
        return list_bucket_keys(self.bolt.buckets)

    @override
    def _convert_restored(self) -> bool:
        """Move values out of the summary, where releases before 0.15.0 have kept them."""
        uses_summary = not self.distinct.partials
        rows = read_earlier_rows(self) if uses_summary else take_earlier_rows(self)
        if rows is None:
            return False
        rows = self.summaries.net(filtered(rows, self._have_values(rows)))
        self.seen.add(self._narrow(rows))
        if uses_summary:
            self.summaries.add(with_column(rows, WEIGHT, -rows[WEIGHT].to_numpy()))
        return True

    def revise(self, *sides: Arrow) -> Arrow:
        (rows,) = sides
        changes = [self.summaries.no_rows]
        has_value = self._have_values(rows)
        if not has_value.all():
            changes.append(self._aggregate_others(filtered(rows, ~has_value)))
        if has_value.any() and len(values := self._select_unseen(self._narrow(rows))):
            self.seen.add(values)
            changes.append(self._widen(values))
        return combined(changes)

    def give_up_rows(self, rows: Arrow, reasons: Sequence[str]) -> None:
        """Make a dead letter for each of the equal rows that one of these stands for."""
        places = np.repeat(np.arange(len(rows)), rows[WEIGHT].to_numpy())
        super().give_up_rows(rows.take(places), [reasons[place] for place in places])

    def _have_values(self, rows: Arrow) -> Any:
        return np.logical_or.reduce([_is_valid(rows[name]) for name in self.distinct.stored_in])

    def _aggregate_others(self, rows: Arrow) -> Arrow:
        """Return the changes of the other aggregates. The next step adds them up."""
        if self.distinct.partials:
            return self.run(self.distinct.partials, {side_name(0): rows})
        return super().revise(rows)

    def _select_unseen(self, values: Arrow) -> Arrow:
        known = self.seen.get(distinct_hashes(values))
        is_lone = are_lone(values, known)
        if is_lone.all():
            return values
        unseen = self.run(self.distinct.unseen, {side_name(0): values.filter(~is_lone), SUMMARY: known})
        return combined([values.filter(is_lone), unseen])

    def _narrow(self, rows: Arrow) -> Arrow:
        """Return a narrow row for each value in these rows."""
        parts = [self.seen.no_rows]
        for owner, (name, target) in enumerate(self.distinct.stored_in.items()):
            if rows[name].null_count == len(rows):
                continue
            part = rows.select([*self.distinct.keys, name, HASH]).take(np.flatnonzero(_is_valid(rows[name])))
            part = part.rename_columns([*self.distinct.keys, target, HASH])
            part = with_column(part, OWNER, np.full(len(part), owner, np.int16))
            parts.append(with_column(part, WEIGHT, np.ones(len(part), np.int64)))
        return combined(parts)

    def _widen(self, values: Arrow) -> Arrow:
        """Return rows of the summary with these values. The next step reads each column alone, so they may share rows.

        If the changes must be sorted, each value keeps its own row, because the sort finds it by its hash.
        """
        keys = list(self.distinct.keys)
        numbers = np.arange(len(values)) if self.revision.ordering else share_rows(values, keys)
        rows = values.select([*keys, HASH, WEIGHT]).take(_choose_members(numbers))
        owners = values[OWNER].to_numpy()
        for owner, (name, target) in enumerate(self.distinct.stored_in.items()):
            places = np.flatnonzero(owners == owner)
            sources = np.full(len(rows), -1)
            sources[numbers[places]] = places
            rows = rows.append_column(name, values[target].take(pa.array(sources, mask=sources < 0)))
        return rows


def _is_valid(column: Any) -> Any:
    return column.is_valid().to_numpy()


class KeepDistinct(Keep, operator=DistinctOperator):
    pass
