"""`rainband sql`, `.sql` files, and the files that they read."""

import gzip
import io
import json
import sys
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pytest
from pyarrow import parquet

from kit.queries import run, table
from rainband.cli.main import run as command
from rainband.sql import Query, QueryRefused

TRIPS = "zone,fare,pickup\nHöhe,2.5,2024-03-13 10:05:00\nHöhe,3.5,2024-03-13 10:45:00\nPier,,2024-03-13 11:00:00\n"
HOURLY = """SELECT window_start, zone AS zone, avg(fare) AS fare
    FROM TUMBLE('trips.csv', pickup, INTERVAL 1 HOUR) GROUP BY ALL"""


@pytest.fixture(autouse=True)
def trips(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("trips.csv").write_text(TRIPS, encoding="utf-8")


@pytest.mark.slow
def test_a_table_is_printed_and_a_bad_row_is_named(capsys):
    Path("trips.csv").write_text(TRIPS + "Pier,free,2024-03-13 11:00:00\n", encoding="utf-8")
    assert command(["sql", HOURLY]) == 1
    printed = capsys.readouterr()
    assert printed.out.splitlines() == [
        "window_start         zone  fare",
        "2024-03-13 10:00:00  Höhe   3.0",
        "2024-03-13 11:00:00  Pier  NULL",
    ]
    assert "trips.csv line 5" in printed.err


def test_explain_shows_the_state(capsys):
    assert command(["sql", "--explain", "--json", HOURLY]) == 0
    assert "  key: zone" in json.loads(capsys.readouterr().out)["components"]["result-group"]


@pytest.mark.slow
def test_a_script_saved_on_windows_with_a_function_and_a_sink():
    Path("loud.py").write_text("def shout(text: str) -> str:\n    return text.upper()\n")
    script = """CREATE FUNCTION shout AS 'loud.shout' LANGUAGE PYTHON;
        CREATE TABLE zones (zone TEXT, cents INT) WITH (connector = 'file', path = 'out');
        INSERT INTO zones SELECT shout(zone), fare * 100 FROM 'trips.csv' WHERE fare > 3; -- the end"""
    Path("my job.sql").write_text(script, encoding="utf-16", newline="\r\n")
    assert command(["local", "my job.sql"]) == 0
    assert [json.loads(file.read_bytes()) for file in Path("out").glob("*.jsonl")] == [{"zone": "HÖHE", "cents": 350}]


@pytest.mark.slow
def test_a_file_from_a_spreadsheet_gives_the_same_rows():
    clean = run(HOURLY).rows
    untidy = TRIPS.replace(",", ";").replace(".", ",").replace("2024-03-13", "13.03.2024").replace("zone", " Zone")
    Path("trips.csv").write_text(f"Trips in March\n\n{untidy};;\n", encoding="utf-8-sig", newline="\r\n")
    assert run(HOURLY).rows == clean


@pytest.mark.slow
def test_a_query_that_fails_for_undecodable_rows_names_the_encoding():
    Path("trips.csv").write_text(TRIPS, encoding="cp1252")
    with pytest.raises(QueryRefused, match="encoding = 'cp1252'"):
        run(HOURLY)


@pytest.mark.slow
def test_columns_without_a_name_of_their_own_keep_their_values():
    Path("a.csv").write_text(",n,n\n0,1,2\n")
    assert run("FROM 'a.csv'").rows == [(0, 1, 2)]


def test_a_mistyped_column_is_not_read_as_null():
    with pytest.raises(QueryRefused, match="has no column fair"):
        Query("CREATE TABLE t (ZONE TEXT, fair DOUBLE) WITH (connector = 'file', path = 'trips.csv'); FROM t")


def test_guessed_types():
    Path("a.csv").write_text(
        "zip,n,x,ok,day,at,code\n01234,1,1,true,2024-03-01,2024-03-01T10:00:00Z,7\n5,NA,1.5,,,,B\n"
    )
    Path("a.jsonl").write_text('{"n": "1", "user": {"id": 1, "tags": ["a"]}, "any": 1}\n{"any": "x"}\n')
    assert list(Query("FROM 'a.csv'").columns.values()) == [
        "VARCHAR", "BIGINT", "DOUBLE", "BOOLEAN", "DATE", "TIMESTAMP WITH TIME ZONE", "VARCHAR",
    ]  # fmt: skip
    assert list(Query("FROM 'a.jsonl'").columns.values()) == [
        "VARCHAR",
        'STRUCT("id" BIGINT, "tags" VARCHAR[])',
        "JSON",
    ]


@pytest.mark.parametrize("untidy", [[], [{"n": 1.5}], [{"price": 1}]], ids=["none", "fraction", "null"])
def test_a_bad_neighbour_changes_no_value(tmp_path, untidy):
    columns = "n INT NOT NULL, twice AS n * 2, price DECIMAL(6, 2), t TIMESTAMPTZ, s STRUCT(day DATE, parts DOUBLE[])"
    row = {"n": 2, "price": 19.99, "t": "2024-03-01T10:00:00+02:00", "s": {"day": "2024-03-01", "parts": [1, None]}}
    result = run(table(tmp_path, "a", [row, *untidy], columns=columns) + "FROM a")
    nested = {"day": date(2024, 3, 1), "parts": [1.0, None]}
    assert result.rows == [(2, 4, Decimal("19.99"), datetime(2024, 3, 1, 8, tzinfo=UTC), nested)]
    assert len(result.dead) == len(untidy)


def test_parquet_gets_the_declared_decimals():
    run("""CREATE TABLE fares (fare DECIMAL(8, 2)) WITH (connector = 'file', path = 'fares', format = 'parquet');
        INSERT INTO fares SELECT fare FROM 'trips.csv'""")
    fares = parquet.read_table("fares")["fare"]
    assert (str(fares.type), fares.to_pylist()) == ("decimal128(8, 2)", [Decimal("2.50"), Decimal("3.50"), None])


def test_any_value_of_json_can_be_text(tmp_path):
    script = table(tmp_path, "a", [{"k": value} for value in ("x", 1.5, True, {"a": [1]})])
    assert run(script + "SELECT k FROM a").rows == [("x",), ("1.5",), ("true",), ('{"a":[1]}',)]


def test_the_fix_for_a_bad_row_is_an_option_of_sql():
    Path("days.csv").write_text("day,n\n01/02/2024,1\n")
    assert "with day_first = true or" in run("FROM 'days.csv'").dead[0].error
    script = "CREATE TABLE days WITH (connector = 'file', path = 'days.csv', day_first = true); FROM days"
    assert run(script).rows == [(date(2024, 2, 1), 1)]


@pytest.mark.parametrize("written", ["13/03/24 10:00", "01/02/2024 10:00"])
def test_an_unknown_time_in_json_names_a_fix_that_json_has(tmp_path, written):
    (letter,) = run(table(tmp_path, "a", [{"t": written}]) + "FROM a").dead
    assert "moment AS strptime(text, '%d/%m/%Y %H:%M')" in letter.error
    assert "EventTime" not in letter.error


@pytest.mark.slow
def test_a_json_column_has_strings_in_json_and_documents_in_csv(tmp_path):
    texts = ["[WARN] full", "[7]", "7"]
    query = "SELECT json_type(k) FROM a"
    script = table(tmp_path, "a", [{"k": text} for text in texts], columns="k JSON", delay_s=None)
    assert run(script + query).rows == [("VARCHAR",)] * 3
    Path("a.csv").write_text("\n".join(["k", *texts]))
    assert run(script.replace(".jsonl", ".csv") + query).rows == [("ARRAY",), ("UBIGINT",)]  # the other is no JSON


@pytest.mark.parametrize(
    ("flags", "line"), [(["--json"], '{"tags":[1],"term":"1 month"}'), ([], "[1]   1 month")], ids=["json", "table"]
)
def test_json_and_months_are_printed_as_they_are(capsys, flags, line):
    assert command(["sql", *flags, "SELECT '[1]'::JSON AS tags, INTERVAL 1 MONTH AS term"]) == 0
    printed = capsys.readouterr()
    assert (printed.out.splitlines()[-1], printed.err) == (line, "")


@pytest.mark.parametrize("flags", [["--json"], []], ids=["json", "table"])
def test_output_that_takes_only_ascii(monkeypatch, flags):
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(io.BytesIO(), "ascii"))
    assert command(["sql", *flags, "SELECT 'Zoë 🙂' AS name"]) == 0
    printed = sys.stdout.buffer.getvalue()
    assert json.loads(printed) == {"name": "Zoë 🙂"} if flags else b"Zo\\xeb" in printed


@pytest.mark.parametrize(
    ("last", "field"),
    [({"user": {"id": 1, "plan": "x"}}, "user.plan"), ({"items": [{"n": 1, "m": 2}]}, "items.m"), ({"x": 1}, "x")],
)
def test_a_field_that_the_guess_has_missed_is_named(capsys, last, field):
    usual = {"user": {"id": 1}, "items": [{"n": 1}]}
    Path("a.jsonl").write_text(f"{json.dumps(usual)}\n")
    Path("b.jsonl").write_text(f"{json.dumps(usual)}\n{json.dumps(usual | last)}\n")
    command(["sql", "--json", "SELECT count(user) AS n FROM '*.jsonl'"])
    printed = capsys.readouterr()
    assert f"b.jsonl line 2 has the field {field}," in printed.err
    assert json.loads(printed.out) == {"n": 3}


def test_a_nested_field_of_a_later_parquet_file_is_named(capsys):
    parquet.write_table(pa.table({"user": [{"id": 1}]}), "a.parquet")
    parquet.write_table(pa.table({"user": [{"id": 2, "plan": "x"}]}), "b.parquet")
    command(["sql", "SELECT user.id FROM '*.parquet'"])
    assert "has the field user.plan," in capsys.readouterr().err
    command(["sql", "FROM '*.parquet'"])
    assert "'user.plan' would be lost" in capsys.readouterr().err


@pytest.mark.slow
def test_a_line_has_the_limit_that_it_has_outside_sql():
    Path("a.txt.gz").write_bytes(gzip.compress(b"x" * (1 << 20)) * 70 + gzip.compress(b"\nshort\n"))
    result = run("CREATE TABLE a (line TEXT) WITH (connector = 'file', path = 'a.txt.gz', format = 'lines'); FROM a")
    assert result.rows == [("short",)]
    assert "topology.max.value.bytes (67,108,864)" in result.dead[0].error
