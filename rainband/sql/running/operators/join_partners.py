"""Finds the rows of a join with a time bound that matter for a release, so that DuckDB need not get all that are kept.

A result is due at the DUE or the LAST of one of its rows. So its key is that of a row for which such a time has come.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from rainband.sql.plan import DUE, LAST, Side
from rainband.sql.running.tables import Arrow

ROWS_MIN = 500  # of a bucket. DuckDB joins fewer about as fast as they are sorted out here


def find_partners(tables: Mapping[int, Arrow], sides: Sequence[Side], since: int, until: int) -> dict[int, Any]:
    """For the number of each side, a mask of its rows that may have such a key. It is empty if all rows may."""
    total = sum(map(len, tables.values()))
    if total < ROWS_MIN:
        return {}
    are_due = {number: _are_due(table, since, until) for number, table in tables.items()}
    if 2 * sum([is_due.sum() for is_due in are_due.values()]) > total:
        return {}
    masks: dict[int, Any] = {}
    for names in zip(*[side.keys for side in sides], strict=True):
        columns = {number: table[names[number]] for number, table in tables.items()}
        kinds = {column.type for column in columns.values()}
        if len(kinds) > 1 or not _is_compared_exactly(*kinds) or any(" COLLATE " in name for name in names):
            continue
        keys = pa.concat_arrays([column.filter(are_due[number]).combine_chunks() for number, column in columns.items()])
        for number, column in columns.items():
            masks[number] = pc.is_in(column, keys).to_numpy() & masks.get(number, True)
    return masks


def _are_due(table: Arrow, since: int, until: int) -> Any:
    due = table[DUE].to_numpy()
    last = table[LAST].to_numpy()
    return ((since < due) & (due <= until)) | ((since < last) & (last <= until))


def _is_compared_exactly(kind: Any) -> bool:
    """Whether Arrow takes the same values for equal as DuckDB, unlike 0.0 and -0.0, or 24 hours and a day."""
    types = pa.types
    tests = (types.is_integer, types.is_string, types.is_binary, types.is_decimal, types.is_timestamp, types.is_date)
    return any(test(kind) for test in tests)
