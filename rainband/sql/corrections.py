"""Describes the values that a script writes or reads otherwise than releases before 0.14.0 did.

The deploy of an older job shows these warnings. Only the script is known here, so a warning names the condition where
the change depends on the database.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from rainband import Bolt
from rainband.sql.connectors import json_form
from rainband.sql.database import parse_type
from rainband.sql.infinite_times import ENDLESS_IDS
from rainband.sql.plan import Columns, Table
from rainband.sql.sink_values import ValueForm, choose_form
from rainband.sql.types import CARRIED_AS_TEXT, NESTED_IDS, ZONELESS_IDS, find_leaves
from rainband.sql.written_models import find_parquet_types

DATABASES = ("postgres", "sqlite", "sql")
STORES_OF_TEXT = ("redis", "clickhouse", "cassandra", "iceberg", "delta")  # a JSON column is plain text there
OTHER_DATABASE = re.compile(r"\s*(mysql|mariadb|sqlite)\b")

JSON_EMBEDDED = "JSON is no longer written as an escaped string"
JSON_IN_DATABASE = f"{JSON_EMBEDDED}, if the column has a JSON type"
MONTHS_KEPT = "an interval with months is written as text, no longer with 30 days a month"
MONTHS_IN_DATABASE = "a month no longer becomes 30 days"
FLOATS_SHORTENED = "a FLOAT such as 19.99 is no longer written as 19.989999771118164"
TIMES_IN_UTC = (
    "times without a zone are UTC, no longer local, if the column has a time zone and PostgreSQL's is not UTC"
)
INFINITY_KEPT = "infinity no longer becomes the year 9999, nor -infinity the year 1"
PARQUET_TYPES = "new files have the declared type, with intervals as text, so they may differ from the existing ones"
JSON_READ = "JSON such as 5, true or null is no longer read as a string or as NULL"
RARE_TYPES_READ = "a TIMETZ keeps its offset, and a BIT its bits"


def note_corrections(sink: Bolt, table: Table | None, columns: Columns, *, had_infinity: bool) -> None:
    """Give the sink a clause for each kind of change to what it writes. Without a table, it prints."""
    form = choose_form(sink, table)
    if not form.marks_json:  # it is a user's own, and gets what it got before
        return
    table = table or Table("", {}, "print")
    form = replace(form, keeps_infinity=form.keeps_infinity and had_infinity)
    changes: dict[str, list[str]] = {}
    for name, kind in columns.items():
        for change in _find_written_changes(table, kind, form):
            # A key of messages or documents is spelled as before.
            is_key = name in table.key and (change != JSON_EMBEDDED or table.connector == "mongodb")
            changes.setdefault(change, []).append(f"the key {name}" if is_key else name)
    vars(sink)["_corrections"] = _as_clauses(changes)


def _find_written_changes(table: Table, kind: str, form: ValueForm) -> Iterator[str]:
    parsed = parse_type(kind)
    leaves = find_leaves(parsed)
    is_database = table.connector in DATABASES
    if table.written_format == "parquet":
        if find_parquet_types({"value": kind}) and parsed.id not in ZONELESS_IDS:
            yield PARQUET_TYPES
        return
    if table.written_format == "avro":  # it has refused the rows that are written otherwise now
        return
    if "json" in leaves and parsed.id in NESTED_IDS and table.connector not in ("iceberg", "delta"):
        yield JSON_EMBEDDED
    elif "json" in leaves and is_database:
        yield JSON_IN_DATABASE
    elif "json" in leaves and table.connector not in STORES_OF_TEXT and table.written_format in ("", "json"):
        yield JSON_EMBEDDED
    if "interval" in leaves:
        yield MONTHS_IN_DATABASE if is_database else MONTHS_KEPT
    if "float" in leaves and form.shortens_floats:
        yield FLOATS_SHORTENED
    if _may_be_postgres(table) and not leaves.isdisjoint([*ZONELESS_IDS, "date", "time", "time_ns"]):
        yield TIMES_IN_UTC
    if form.keeps_infinity and parsed.id in ENDLESS_IDS:
        yield INFINITY_KEPT


def _may_be_postgres(table: Table) -> bool:
    return table.connector in ("postgres", "sql") and not OTHER_DATABASE.match(str(table.options.get("url")))


def describe_read(tables: Iterable[Table]) -> tuple[str, ...]:
    """Return a clause for each kind of change to what is read from these tables."""
    changes: dict[str, list[str]] = {}
    for table in filter(lambda table: table.connector, tables):
        for name, kind in table.stored.items():
            leaves = find_leaves(parse_type(kind))
            if "json" in leaves and _has_guessed_json(table):
                changes.setdefault(JSON_READ, []).append(f"{table.name}.{name}")
            if not leaves.isdisjoint(CARRIED_AS_TEXT):
                changes.setdefault(RARE_TYPES_READ, []).append(f"{table.name}.{name}")
    return _as_clauses(changes)


def _has_guessed_json(table: Table) -> bool:
    """Whether only a first bracket made its strings count as JSON, which is no longer so."""
    return json_form(replace(table, is_exact=False)) == "either" != json_form(table)


def _as_clauses(changes: dict[str, list[str]]) -> tuple[str, ...]:
    return tuple([f"in {', '.join(names)}, {change}" for change, names in changes.items()])
