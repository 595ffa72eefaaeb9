"""A column that is converted at once has the values, types and errors of one that is converted value by value."""

from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from random import Random
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest
import sqlalchemy as sql
from sqlalchemy.dialects import mysql

from kit.odd_values import draw_column
from rainband import run_bolt
from rainband.connectors.database.sink.columns import Column
from rainband.connectors.database.sink.mariadb import MariaTable
from rainband.connectors.database.sink.postgres import PostgresTable
from rainband.connectors.database.sink.sqlite import SqliteTable
from rainband.formats import Csv, Json, Parquet, json_value
from rainband.formats.csv.writing import CsvWriter
from rainband.formats.json import writing as json_writing
from rainband.messaging.codec.columns import types_of
from rainband.sinks import FileSink, SqlSink

COLUMNS = [draw_column(Random(seed), 3) for seed in range(400)]
SQL_TYPES = [
    sql.Numeric(), sql.Numeric(14, 2), sql.Numeric(38, 18), sql.Numeric(5, 0), sql.Numeric(2, 2), sql.Numeric(5, -2),
    sql.Text(), sql.String(8), sql.Uuid(), sql.DateTime(), mysql.DATETIME(fsp=3), sql.Date(), sql.JSON(),
]  # fmt: skip


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except (ValueError, TypeError, ArithmeticError) as error:
        return f"{type(error).__name__}: {error}"


def describe(values):
    return values if type(values) is str else [bytes(v) if type(v) is msgspec.Raw else repr(v) for v in values]


@pytest.mark.slow
@pytest.mark.parametrize("kind", [SqliteTable, PostgresTable, MariaTable])
def test_sql_columns(kind):
    table = kind(sql.create_engine("sqlite://"), "orders", None, ["key"])
    for column in [table.column(name, sql_type) for sql_type in SQL_TYPES for name in ("key", "other")]:
        for values in COLUMNS:
            at_once = outcome(column.stored, values, types_of(values))
            singly = outcome(column.stored, values, {object})
            assert describe(at_once) == describe(singly), (column.sql_type, values)


@pytest.mark.parametrize("format", [Csv(), Csv(decimal=","), Csv(delimiter=":"), Csv(escape_formulas=True)])
def test_csv_cells(format):
    writer = CsvWriter(format)
    for values in COLUMNS:
        at_once = outcome(lambda column: list(writer._cells(column)), values)
        assert at_once == outcome(list, map(writer._cell, values))


@pytest.mark.parametrize("times", [None, "iso", "ms"])
def test_json_values(times):
    for values in COLUMNS:
        at_once = outcome(lambda column: msgspec.json.encode(json_writing.json_column("a", column, times)), values)
        singly = outcome(lambda column: msgspec.json.encode([json_value(value, times) for value in column]), values)
        assert str(at_once).replace("field 'a': ", "") == str(singly)


@pytest.mark.slow
def test_arrow_arrays(monkeypatch):
    arrow = pytest.importorskip("pyarrow")
    from rainband.formats.arrow import columns as arrow_columns

    def guess_and_convert(values, stated):
        types = arrow_columns.ColumnTypes(stated)
        types.choose({"a": values})
        return types.table({"a": values})

    def convert(values):
        kinds = [arrow.decimal128(14, 2), arrow.string(), *arrow_columns.DECIMALS, *arrow_columns.TIMESTAMPS]
        given = [outcome(arrow_columns.array_of, values, arrow.field("a", kind)) for kind in kinds]
        return given + [outcome(guess_and_convert, values, stated) for stated in ({}, {"a": Decimal}, {"a": str})]

    columns = [values for values in COLUMNS if types_of(values) <= {Decimal, UUID, datetime}]
    at_once = list(map(convert, columns))
    monkeypatch.setattr(arrow_columns, "_convert_at_once", lambda *_: None)
    for values, arrays in zip(columns, at_once, strict=True):
        assert arrays == convert(values), values


@pytest.mark.slow
@pytest.mark.parametrize("zone", [UTC, ZoneInfo("UTC"), timezone(timedelta(0), "Z"), ZoneInfo("Asia/Tokyo")], ids=repr)
def test_usual_rows_are_not_converted_value_by_value(zone, tmp_path, monkeypatch):
    arrow_columns = pytest.importorskip("rainband.formats.arrow.columns")
    calls = []
    for owner, name in (
        (Column, "stored_value"),
        (CsvWriter, "_cell"),
        (json_writing, "plain"),
        (arrow_columns, "plain"),
    ):
        monkeypatch.setattr(owner, name, lambda *arguments: calls.append(arguments))
    rows = [(1, Decimal("9.50"), UUID(int=1), datetime(2026, 1, 1, tzinfo=zone)), (2, None, None, None)]
    sinks = [FileSink(tmp_path / format.suffix[1:], format=format) for format in (Json(), Csv(), Parquet())]
    for sink in *sinks, SqlSink("orders", url=f"sqlite:///{tmp_path}/db"):
        run_bolt(sink, rows, fields=["id", "amount", "reference", "made"])
        assert len(list(sink.read_back(["id"], 10))) == 2
    assert calls == []
