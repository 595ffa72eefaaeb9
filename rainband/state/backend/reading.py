"""Reads the state of one key as plain values, for users who ask from outside."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rainband.state.backend.tables import SHARED, Table
from rainband.state.keys import PairKey, looks_like_record
from rainband.state.rows import ABSENT, Rows
from rainband.topology.plan import ComponentPlan


def state_of(
    tables: Mapping[str, Table],
    key: Sequence[object],
    bare: bool,
    key_fields: int,
    records: Sequence[object] | None = None,
    peeks: bool = False,
) -> dict[str, Any]:
    """The states that differ from their default, by attribute. For a window, `key` ends with the window's start.

    Shared state belongs to no key, so it is found without one. See `find_window` for `records`, and `Table.peek`.
    """
    names = tuple(key[:key_fields])
    row: object = names[0] if bare and names else names
    has_row = bool(names) or not key_fields  # without a key, the row of the key () is not meant
    window = key[key_fields] if len(key) > key_fields else None
    found: dict[str, Any] = {}
    for name, table in tables.items():
        if name.startswith("_"):
            continue
        if table.shared:
            row_of: object = SHARED if not key else ABSENT
        elif window is None:
            row_of = row if has_row else ABSENT
        else:
            row_of = find_window(table.rows, row, window, records)
        value = table.peek(row_of) if peeks else table.shown(row_of)
        if value is not ABSENT:
            found[name] = value
    return found


def state_of_row(tables: Mapping[str, Table], row: object) -> dict[str, Any]:
    """As `state_of` with `peeks`, for a key as the tables have it."""
    values = {name: table.peek(row) for name, table in tables.items() if not table.shared and name[0] != "_"}
    return {name: value for name, value in values.items() if value is not ABSENT}


def parts_of_row(row: Any, component: ComponentPlan) -> tuple[Any, ...]:
    """The key with which `state_of` finds a row."""
    bare, start = len(component.key_fields) == 1, []
    if component.has_records and looks_like_record(row, bare):
        row, start = row[0], [row[1][0] if isinstance(row[1], tuple) else row[1]]
    row = tuple(row) if type(row) is PairKey else row
    return (*([row] if bare or not isinstance(row, tuple) else row), *start)


def find_window(rows: Rows, key: object, start: object, records: Sequence[object] | None) -> object:
    """The row of the window of `key` that begins at `start`, or ABSENT.

    `records` are those that such a window can have. If they are not known, all rows are scanned.
    """
    if records is None:
        return next((row for row in rows.pairs(key) if is_window(row, key, start)), ABSENT)
    return next(((key, record) for record in records if rows.get((key, record)) is not ABSENT), ABSENT)


def is_window(row: object, key: object, start: object) -> bool:
    """Whether `row` is the record of the window of `key` that starts at `start`."""
    if not isinstance(row, tuple) or len(row) != 2 or row[0] != key:
        return False
    part = row[1]
    return bool(part[0] == start) if isinstance(part, tuple) else bool(part == start)
