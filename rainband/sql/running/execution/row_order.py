"""Puts results back into the order in which their rows arrived. DuckDB's joins, groupings and windows keep none."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from rainband.sql.plan import ARRIVAL, TIME, Ordering, arrival_of
from rainband.sql.running.hashing import hashes_of
from rainband.sql.running.tables import Arrow, with_column

BEFORE_ALL = -1  # the place of a row that an earlier batch has brought


def fill_arrivals(rows: Arrow) -> Arrow:
    """Rows without an ARRIVAL are older than all others, and keep their order."""
    places = np.arange(len(rows))
    if ARRIVAL not in rows.column_names:
        return with_column(rows, ARRIVAL, places)
    arrivals = rows[ARRIVAL].fill_null(0).to_numpy()
    return with_column(rows, ARRIVAL, np.where(arrivals > 0, arrivals, places))


def sort_by(table: Arrow, *columns: Any) -> Arrow:
    """Sort by these arrays of numbers, of which the first counts most. Equal rows keep their order."""
    if len(columns) == 1 and (columns[0][1:] >= columns[0][:-1]).all():
        return table
    return table.take(np.lexsort(columns[::-1]))


def sort_like(results: Arrow, rows: Arrow, names: Sequence[str], *, by_first: bool) -> Arrow:
    """Sort `results` by their event time, if they have one, and then like the `rows` with the same values in `names`.

    Of several such rows, the last one counts, or with `by_first` the first.
    """
    if len(results) < 2 or not len(rows):
        return results
    hashes, wanted = hashes_of(rows, names), hashes_of(results, names)
    order = hashes.argsort(kind="stable")
    ranks = hashes[order].searchsorted(wanted) if by_first else hashes[order].searchsorted(wanted, "right") - 1
    places = order[ranks.clip(0, len(rows) - 1)]
    return sort_by(results, *_times_of(results), np.where(hashes[places] == wanted, places, BEFORE_ALL))


def sort_pairs(pairs: Arrow, ordering: Ordering) -> Arrow:
    """Sort the results of a join by their event time, if they have one, and then by the arrival of their rows."""
    names = [arrival_of(ordering.leading_side), arrival_of(1 - ordering.leading_side)]
    arrivals = [pairs[name].fill_null(BEFORE_ALL).to_numpy() for name in names]
    return sort_by(pairs.drop_columns(names), *_times_of(pairs), *arrivals)


def _times_of(results: Arrow) -> list[Any]:
    return [results[TIME].fill_null(0).to_numpy()] if TIME in results.column_names else []
