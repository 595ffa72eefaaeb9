"""Writes whole rows as JSON Lines directly from their dicts, instead of by way of tuples, columns and structs."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from rainband import Tuple
from rainband.formats.json_writing import encode_objects, json_lines, json_objects
from rainband.formats.plain import columns_of, runs_of
from rainband.state.hash_tables import survives_json
from rainband.topology.table_rows import TableRows
from rainband.topology.whole_rows import WHOLE_ROW

ROWS_AT_ONCE: Final = 256  # they stay in the processor's cache


def encode_lines(tups: Sequence[Tuple], times: str | None) -> list[bytes]:
    """Return pieces with one line for each tuple, which may be a whole row. Raises ValueError or TypeError."""
    if isinstance(tups, TableRows):
        from rainband.formats.arrow_json.writing import encode_table  # which needs pyarrow

        return encode_table(tups, times)
    pieces: list[bytes] = []
    for start in range(0, len(tups), ROWS_AT_ONCE):
        block = list(tups[start : start + ROWS_AT_ONCE])
        rows = take_whole_rows(block)
        if len(rows) == len(block):
            pieces.append(encode_dicts(rows, times))
        else:
            pieces += [encode_run(list(run), times) for run in runs_of(block)]
    return pieces


def encode_run(tups: list[Tuple], times: str | None) -> bytes:
    """Encode tuples that have the same fields."""
    rows = take_whole_rows(tups)
    if rows:
        return encode_dicts(rows, times)
    return json_lines(columns_of(tups), times)


def take_whole_rows(tups: list[Tuple]) -> list[dict[str, Any]]:
    """Return the dicts of the tuples, up to the first that is not a whole row."""
    rows: list[dict[str, Any]] = []
    for tup in tups:
        row = tup.get(WHOLE_ROW)
        if row is None:
            break
        rows.append(row)
    return rows


def encode_dicts(rows: list[dict[str, Any]], times: str | None) -> bytes:
    """Encode each row with its own order of keys. Rows with a value that JSON lacks are first converted by column."""
    to_convert: dict[tuple[str, ...], list[int]] = {}
    for position, row in enumerate(rows):
        if not row or not survives_json(row):
            to_convert.setdefault(tuple(row), []).append(position)
    objects: list[Any] = list(rows)
    for names, positions in to_convert.items():
        group = [rows[position] for position in positions]
        columns = {name: [row[name] for row in group] for name in names}
        converted = list(json_objects(columns, times))
        for index, position in enumerate(positions):
            objects[position] = converted[index]
    return encode_objects(objects, times)
