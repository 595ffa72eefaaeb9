"""Makes values of PostgreSQL's text. What Python cannot hold stays text, which PostgreSQL reads back.

With `exact`, so does what Python holds without a detail that a copy needs: a timedelta does not tell 24 hours from a
day, and a list has no first subscript, and does not tell a second dimension from items that are lists.

With `keeps_json`, JSON is not parsed, because Python's values would not tell its strings from text, nor null from NULL.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any

import psycopg

from rainband.formats.json.embedded import parse_exact_number
from rainband.messaging.json_text import JsonText

Loader = Callable[[bytes], Any]

TEXT_ARRAY = 1009
JSON_TYPES = (114, 3802)
LONG_NUMBER = re.compile(rb"[\d.]{16}|\d[eE][-+]?\d{3}")
DAYS_AND_LESS = re.compile(rb"(\d+ days? ?)?(([01]\d|2[0-3]):.*)?|(-\d+ days? ?)?(-([01]\d|2[0-3]):.*)?")
BY_PSYCOPG = {"bool", "numeric", "bytea", "uuid", "date", "time", "timetz", "timestamp", "timestamptz"}
MAY_STAY_TEXT = ("date", "time", "timetz", "timestamp", "timestamptz", "interval", "json", "jsonb")
OWN_ARRAYS = """
    SELECT typarray FROM pg_type LEFT JOIN pg_class ON pg_class.oid = typrelid WHERE typtype = 'e' OR relkind = 'c'"""
TYPE = """
    SELECT typname, typbasetype, CASE WHEN typoutput = 'array_out'::regproc AND typdelim = ',' THEN typelem END
    FROM pg_type WHERE oid = %s"""


def loader_of(connection: Any, oid: int, *, exact: bool, keeps_json: bool = False) -> Loader:
    """The function for the values of a type. The type may have been dropped since."""
    name, base, item = connection.execute(TYPE, [oid]).fetchone() or ("", 0, None)
    if base:
        return loader_of(connection, base, exact=exact, keeps_json=keeps_json)
    if item:
        return _of_array(connection, loader_of(connection, item, exact=exact, keeps_json=keeps_json), exact)
    return _json_text if keeps_json and oid in JSON_TYPES else _of_scalar(connection, name, oid, exact)


def load_like_changes(connection: Any, *, exact: bool, keeps_json: bool = False) -> None:
    """Let queries give the same values as changes. psycopg would fail for infinity, and take 30 days for a month.

    The connection keeps its time zone, on which the meaning of a query depends. It must have POSTGRES_FORMATS.
    """
    register = connection.adapters.register_loader
    for kind in connection.adapters.types:
        if kind.name in (*MAY_STAY_TEXT, "inet", "cidr") or kind.name.endswith("range"):
            load = _of_scalar(connection, kind.name, kind.oid, exact)
            register(kind.oid, _as_class(partial(_in_utc, load) if kind.name == "timestamptz" else load))
        if exact and kind.array_oid and kind.delimiter == ",":
            register(kind.array_oid, _as_class(_of_array(connection, _by_psycopg(connection, kind.oid), exact)))
    for oid in JSON_TYPES if keeps_json else ():
        register(oid, _as_class(_json_text))
    for (oid,) in connection.execute(OWN_ARRAYS):
        register(oid, _as_class(_of_array(connection, bytes.decode, exact)))


def _as_class(load: Loader) -> type[Any]:
    return type("ExactLoader", (psycopg.adapt.Loader,), {"load": lambda _, text: load(bytes(text))})


def _of_scalar(connection: Any, name: str, oid: int, exact: bool) -> Loader:
    if name == "interval":
        return partial(_exact_interval if exact else _interval, _by_psycopg(connection, oid))
    if name in BY_PSYCOPG:
        load = _by_psycopg(connection, oid)
        return partial(_or_text, load) if name in MAY_STAY_TEXT else load
    return PLAIN.get(name, bytes.decode)


def _of_array(connection: Any, load: Loader, exact: bool) -> Loader:
    split = _by_psycopg(connection, TEXT_ARRAY)
    return partial(_exact_array, load, split) if exact else lambda text: _items(load, split(text))


def _by_psycopg(connection: Any, oid: int) -> Loader:
    load: Loader = psycopg.adapt.Transformer(connection).get_loader(oid, psycopg.pq.Format.TEXT).load
    return load


def _or_text(load: Loader, text: bytes) -> Any:
    try:
        return load(text)
    except psycopg.DataError:  # infinity, 24:00, or a year before 1 or after 9999
        return text.decode()


def _interval(load: Loader, text: bytes) -> Any:
    return text.decode() if b"mon" in text or b"year" in text else _or_text(load, text)  # they have no fixed length


def _exact_interval(load: Loader, text: bytes) -> Any:
    return _or_text(load, text) if DAYS_AND_LESS.fullmatch(text) else text.decode()


def _in_utc(load: Loader, text: bytes) -> Any:
    moment = load(text)
    try:
        return moment.astimezone(UTC) if type(moment) is datetime else moment
    except OverflowError:
        return text.decode()


def _exact_array(load: Loader, split: Loader, text: bytes) -> Any:
    def scalar(item: bytes) -> Any:
        if (value := load(item)) is None or type(value) is list:  # JSON's null or array, or a domain of arrays
            raise LookupError
        return value

    try:
        return _items(scalar, split(text)) if text.startswith(b"{") else text.decode()
    except LookupError:
        return text.decode()


def _items(load: Loader, item: Any) -> Any:
    if isinstance(item, list):
        return [_items(load, each) for each in item]
    return None if item is None else load(item.encode())


def _json_text(text: bytes) -> JsonText:
    return JsonText(text.decode())


def parse_json_texts(value: Any) -> Any:
    """Return what the value would be without `keeps_json`."""
    if type(value) is list:
        return list(map(parse_json_texts, value))
    return _json(value.encode()) if type(value) is JsonText else value


def _json(text: bytes) -> Any:
    try:
        return JSON.decode(text.decode())
    except (ValueError, ArithmeticError, RecursionError):  # thousands of digits or levels
        return text.decode()


def watching_json(load: Loader, report: Callable[[], None]) -> Loader:
    """For a column of JSON. It reports the values that a copy stores otherwise: null, and numbers beyond a float."""

    def watched(text: bytes) -> Any:
        value = load(text)
        if value is None or (LONG_NUMBER.search(text) and "Decimal(" in repr(value)):
            report()
        return value

    return watched


JSON = json.JSONDecoder(parse_float=parse_exact_number)
PLAIN: dict[str, Loader] = {
    "int2": int, "int4": int, "int8": int, "oid": int, "float4": float, "float8": float, "json": _json, "jsonb": _json,
}  # fmt: skip
