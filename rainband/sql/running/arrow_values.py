"""Converts single values of Python into what Arrow takes for each type of DuckDB."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache, cached_property, lru_cache
from numbers import Number
from typing import Any

import msgspec
import pyarrow as pa

from rainband import EventTime
from rainband.formats import Fields, named_values, text_of
from rainband.formats.intervals import Interval, parse_interval
from rainband.formats.json.nested_keys import NestedKeys
from rainband.formats.plain import EPOCH, NanoTime
from rainband.formats.script_types import END_OF_DAY, in_utc, parse_iso_time, split_nanoseconds
from rainband.sql.database import QUERY_ERROR, connect
from rainband.sql.decimals import loses_digits, round_to_scale
from rainband.sql.plan import JsonForm
from rainband.sql.running.json_columns import encode_json, make_json_text
from rainband.sql.syntax import literal
from rainband.sql.types import CARRIED_AS_TEXT

DAY = timedelta(days=1)
INFINITY, MINUS_INFINITY = "infinity", "-infinity"  # as times and dates, which Python cannot represent
INFINITE_TIMES = {INFINITY: 2**63 - 1, MINUS_INFINITY: -(2**63 - 1)}  # the numbers that DuckDB takes for them
INFINITE_DATES = {INFINITY: 2**31 - 1, MINUS_INFINITY: -(2**31 - 1)}
FIRST_DAY = (date.min - EPOCH.date()).days
LAST_DAY = (date.max - EPOCH.date()).days
NUMBER = re.compile(r"[+-]?\d+(\.\d+)?")
SIX_DIGITS = 100_000


@dataclass(frozen=True)
class Reading:
    """How a source gives its values: JSON in this `form`, and times that are numbers in the unit of `times`."""

    form: JsonForm
    times: EventTime
    takes_day_numbers: bool  # in a nested DATE
    on_rounding: Callable[[], None]

    @cached_property
    def nested(self) -> Reading:
        """The rules inside a list or a struct. If that was JSON text itself, its parts have been parsed with it."""
        return replace(self, form="either") if self.form == "text" else self


Converter = Callable[[Any, Any, Reading], Any]
"""Converts a value that is not None, given its type in DuckDB. It leaves what it does not know for Arrow to judge."""


def convert_value(value: Any, kind: Any, reading: Reading) -> Any:
    """Return the value as Arrow takes it for a type of DuckDB."""
    if value is None:
        return None
    if value is msgspec.UNSET:
        raise ValueError("its source has not sent it; in PostgreSQL, set REPLICA IDENTITY FULL")
    if isinstance(value, Enum):
        return convert_value(value.value, kind, reading)
    if str(kind) == "JSON":
        return make_json_text(value, reading.form)
    return _choose_converter(kind.id)(value, kind, reading)


def _convert_part(value: Any, kind: Any, reading: Reading) -> Any:
    """Convert a value inside a struct, a list or a map."""
    if kind.id == "date" and type(value) is int and is_day_number(value) and reading.takes_day_numbers:
        return value
    return convert_value(value, kind, reading.nested)


@cache
def _choose_converter(type_id: str) -> Converter:
    if type_id in CARRIED_AS_TEXT:
        return lambda value, kind, reading: _carried_text(value, type_id)
    if type_id.startswith("timestamp"):
        return _convert_timestamp
    if type_id.endswith(("int", "integer")):
        return lambda value, kind, reading: msgspec.convert(value, int, strict=False)
    return CONVERTERS.get(type_id, lambda value, kind, reading: value)


def _convert_text(value: Any, kind: Any, reading: Reading) -> Any:
    if isinstance(value, str | bytes):
        return value
    return encode_json(value) if isinstance(value, dict | list) else text_of(value)


def _convert_struct(value: Any, kind: Any, reading: Reading) -> Any:
    if isinstance(value, list) and not value:
        value = {}  # Arrow takes an empty list for that too, but not beside a dict
    named = named_values(value)
    if named is None:
        return value
    children = kind.children
    named = _find_keys(tuple([name for name, _ in children])).respell(named)
    return {name: _convert_part(named.get(name), part, reading) for name, part in children}


def _convert_list(value: Any, kind: Any, reading: Reading) -> Any:
    if isinstance(value, str | dict):
        return value
    item_kind = kind.children[0][1]
    return [_convert_part(item, item_kind, reading) for item in value]


def _convert_map(value: Any, kind: Any, reading: Reading) -> Any:
    (_, key_kind), (_, item_kind) = kind.children
    pairs = dict(value).items()
    return [(_convert_part(key, key_kind, reading), _convert_part(item, item_kind, reading)) for key, item in pairs]


def _convert_decimal(value: Any, kind: Any, reading: Reading) -> Decimal:
    given = Decimal(str(value))
    rounded = round_to_scale(given, dict(kind.children)["scale"])
    if loses_digits(given, rounded):
        reading.on_rounding()
    return rounded


def _convert_timestamp(value: Any, kind: Any, reading: Reading) -> Any:
    if isinstance(value, str) and value in INFINITE_TIMES:
        return INFINITE_TIMES[value]
    if _counts_ticks(value, reading):
        return reading.times.moment(value)
    if kind.id == "timestamp_ns" and isinstance(value, str | NanoTime):
        return count_nanoseconds(value)
    return value if isinstance(value, datetime) else datetime.fromisoformat(value)


def _convert_date(value: Any, kind: Any, reading: Reading) -> date | int:
    if isinstance(value, str) and value in INFINITE_DATES:
        return INFINITE_DATES[value]
    if isinstance(value, Number):
        raise ValueError("a number is not a date. Declare it as BIGINT")
    return value if isinstance(value, date) else date.fromisoformat(value)


def _convert_time(value: Any, kind: Any, reading: Reading) -> Any:
    return _time_of_day(value) if isinstance(value, str | timedelta) else value


def _convert_interval(value: Any, kind: Any, reading: Reading) -> Any:
    if isinstance(value, timedelta | pa.MonthDayNano):
        return value
    return _interval(value) if isinstance(value, str) else msgspec.convert(value, timedelta, strict=False)


CONVERTERS: dict[str, Converter] = {
    "varchar": _convert_text,
    "struct": _convert_struct,
    "list": _convert_list,
    "array": _convert_list,
    "map": _convert_map,
    "decimal": _convert_decimal,
    "date": _convert_date,
    "time": _convert_time,
    "interval": _convert_interval,
    "double": lambda value, kind, reading: float(value),
    "float": lambda value, kind, reading: float(value),
    "boolean": lambda value, kind, reading: msgspec.convert(value, bool, strict=False),
    "uuid": lambda value, kind, reading: str(value),
}


@lru_cache(maxsize=1024)
def _interval(text: str) -> Any:
    """Python has no months, so a database gives an interval such as '1 year 2 mons' as text."""
    with suppress(msgspec.ValidationError):
        return msgspec.convert(text, timedelta, strict=False)
    if parts := parse_interval(text.removeprefix("'")):  # with which a CSV file escapes a leading minus
        if "," in text and parts.days < 0 < parts.microseconds:  # Python prints -0:30:00 as '-1 day, 23:30:00'
            parts = Interval(0, parts.days + 1, parts.microseconds - DAY // timedelta.resolution)
        return pa.MonthDayNano([parts.months, parts.days, parts.microseconds * 1000])
    try:
        with connect() as connection:
            cast = connection.sql(f"SELECT CAST({literal(text.replace('+', ''))} AS INTERVAL)")
            return cast.to_arrow_table()[0][0].as_py()
    except QUERY_ERROR:
        raise ValueError("write it like '1 month 2 days 03:04:05' or 'P2DT3H'") from None


def _time_of_day(value: str | timedelta) -> time | int:
    """MariaDB's drivers give a timedelta. Python has no 24:00:00, so the result may be in microseconds."""
    if isinstance(value, str):
        return DAY // timedelta.resolution if END_OF_DAY.fullmatch(value) else parse_iso_time(value)
    if not timedelta() <= value <= DAY:
        raise ValueError("it is not a time of day. Declare the column as INTERVAL")
    return value // timedelta.resolution


def _carried_text(value: Any, type_id: str) -> str:
    """Return the text that DuckDB casts to this value of one of the types in CARRIED_AS_TEXT."""
    if type_id == "bignum":
        return str(msgspec.convert(value, int, strict=False))
    if type_id == "time with time zone":
        return (value if isinstance(value, time) else parse_iso_time(value)).isoformat()
    if isinstance(value, bytes):
        value = "".join([f"{byte:08b}" for byte in value])
    elif isinstance(value, int):
        value = f"{value:b}"
    if not re.fullmatch("[01]+", value):
        raise ValueError("write it like '0101'")
    return str(value)


def count_nanoseconds(value: str | NanoTime) -> int:
    """Return the nanoseconds since 1970 of a time, which may be ISO 8601 text."""
    if isinstance(value, str):
        text, nanoseconds = split_nanoseconds(value)
        value = NanoTime(datetime.fromisoformat(text), nanoseconds)
    elapsed: timedelta = in_utc(value.moment) - EPOCH
    return elapsed // timedelta.resolution * 1000 + value.nanoseconds


def is_day_number(number: Any) -> Any:
    """Whether a number in a nested DATE, or each in an array, counts days since 1970, as Avro and Debezium write them.

    One of six digits or more probably spells a date, as 260304 does. But 9999-12-31 often stands for "never".
    """
    return ((number >= FIRST_DAY) & (number < SIX_DIGITS)) | (number == LAST_DAY)


def _counts_ticks(value: object, reading: Reading) -> bool:
    """Whether a time is a number since 1970. In quotes and without a unit, 20260304 may as well be a date."""
    if isinstance(value, str):
        return reading.times.unit == "ms" and NUMBER.fullmatch(value) is not None
    return isinstance(value, Number)


@lru_cache(maxsize=1024)
def _find_keys(names: tuple[str, ...]) -> NestedKeys:
    return NestedKeys(Fields(names, optional=True))
