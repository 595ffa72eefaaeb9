"""Turns the rows of a step into its preview: plain values of JSON, and the columns that forms offer."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import closing
from decimal import Decimal
from typing import Any

from rainband.errors import without_surrogates
from rainband.formats.json.writing import json_value
from rainband.sql.database import connect, empty, typed
from rainband.sql.plan import INPUT, Columns
from rainband.sql.running.tables import combined
from rainband.sql.syntax import quote
from rainband.sql.types import TIMESTAMPTZ, is_number, is_time
from rainband.ui.editor.forms.fields import Column
from rainband.ui.editor.forms.sql_writing import name_of
from rainband.ui.editor.previews.step_runs import Result
from rainband.ui.editor.records import PreviewOrder, RowSetAside, StepPreview

SET_ASIDE_MAX = 1000
CELL_CHARACTERS_MAX = 500
AS_THEY_ARE = ("BIGINT", "INTEGER", "VARCHAR", "BOOLEAN")


def shown(results: Sequence[Result], order: PreviewOrder, columns: Columns | None = None) -> StepPreview:
    """A sink has one result for each INSERT. A step without any may have `columns`."""
    columns = results[0].table.columns if results else columns
    if not columns:
        return StepPreview()
    with closing(connect()) as connection:
        kinds = connection.sql(empty(columns)).types
        paths = [path for name, kind in zip(columns, kinds, strict=True) for path in _paths(name_of(name), kind)]
        rows: list[tuple[Any, ...]] = []
        if results:
            table = combined([result.table.sample for result in results])
            # Python would look up the time zone for each value.
            fetched = ", ".join([quote(name) + "::TIMESTAMP" * (kind == TIMESTAMPTZ) for name, kind in columns.items()])
            ordered = "ORDER BY ALL" * results[0].is_unordered
            query = f"SELECT {fetched} FROM (SELECT {typed(columns)} FROM {INPUT}) {ordered} LIMIT {order.rows_max}"
            rows = connection.register(INPUT, table).execute(query).fetchall()
    cells = [
        _cells(values, kind, order.as_text)
        for values, kind in zip(zip(*rows, strict=True), columns.values(), strict=False)
    ]
    return StepPreview(
        tuple(columns),
        tuple([kind.replace(TIMESTAMPTZ, "TIMESTAMPTZ") for kind in columns.values()]),
        list(map(list, zip(*cells, strict=True))),
        sum([len(result.table.sample) for result in results]),
        tuple(paths),
        _plain_rows([row for result in results for row in result.bad]),
        _plain_rows([row for result in results for row in result.late]),
    )


def _paths(path: str, kind: Any) -> Iterator[Column]:
    name = str(kind)
    families = {"list": name.endswith("]"), "number": is_number(name), "time": is_time(name)}
    families |= {"text": name == "VARCHAR", "flag": name == "BOOLEAN", "other": True}
    yield Column(
        path, name.replace(TIMESTAMPTZ, "TIMESTAMPTZ"), next(family for family, fits in families.items() if fits)
    )
    for field, inner in kind.children if kind.id == "struct" else ():
        yield from _paths(f"{path}.{name_of(field)}", inner)


def _cells(values: Sequence[Any], kind: str, as_text: bool) -> Sequence[Any]:
    if kind == TIMESTAMPTZ:
        values = [value and value.isoformat() + "Z" for value in values]
    elif as_text and kind.startswith("DECIMAL") and kind.endswith(")"):
        values = [value if value is None else f"{value:f}" for value in values]
    elif kind not in AS_THEY_ARE:
        values = list(map(_plain, values))
    return [None if value is None else _text(value) for value in values] if as_text else values


def _text(value: object) -> str:
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= CELL_CHARACTERS_MAX else f"{text[:CELL_CHARACTERS_MAX]}…"


def _plain(value: object) -> Any:
    if isinstance(value, Decimal) and Decimal(repr(float(value))) == value:
        return float(value)
    try:
        return json_value(value, "iso")
    except ValueError, TypeError:
        return repr(value)


def _plain_rows(rows: Sequence[RowSetAside]) -> tuple[RowSetAside, ...]:
    return tuple([RowSetAside(_plain(one.row), without_surrogates(one.reason)) for one in rows[:SET_ASIDE_MAX]])
