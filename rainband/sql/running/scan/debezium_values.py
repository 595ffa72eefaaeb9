"""Decodes the values in Debezium's events, where times are numbers and decimals are bytes."""

from __future__ import annotations

import json
import math
import re
from base64 import b64decode
from collections.abc import Callable, Mapping
from datetime import timedelta
from decimal import Decimal
from typing import Any

import msgspec
import pyarrow as pa

from rainband.formats.plain import EPOCH
from rainband.sql.decimals import EXACT
from rainband.sql.running.arrow_values import INFINITY, MINUS_INFINITY

# Nanoseconds per unit, by the last part of the name that a schema gives the type.
MOMENTS = {"Date": 86_400 * 10**9, "Timestamp": 10**6, "MicroTimestamp": 1000, "NanoTimestamp": 1}
TIMES = {"Time": 10**6, "MicroTime": 1000, "NanoTime": 1}
SPANS = {**TIMES, "MicroDuration": 1000, "NanoDuration": 1}
WITHOUT_SCHEMA = {"DATE": "Date", "INTERVAL": "MicroDuration"}  # the units of other types depend on their precision
NUMERIC = re.compile(r"[A-Z]*INT(EGER)?|DOUBLE|FLOAT|DECIMAL\(.*\)")
ISO_INTERVAL = re.compile(r"P(-?\d+)Y(-?\d+)M(-?\d+)DT(-?\d+)H(-?\d+)M(-?[\d.]+)S")
NOT_PLAIN = (dict, list, Decimal)
# PostgreSQL's infinities. Before a fix in Debezium, the positive date lay one day before the negative one.
INFINITE_MOMENTS = {9223372036825200000: INFINITY, 2**63 - 1: INFINITY}
INFINITE_MOMENTS |= {-9223372036832400000: MINUS_INFINITY, -(2**63): MINUS_INFINITY}
INFINITE_DAYS = {-2147472692: INFINITY, 2146033979: INFINITY, -2147472691: MINUS_INFINITY}
INFINITE_NUMBERS = {"POSITIVE_INFINITY": math.inf, "NEGATIVE_INFINITY": -math.inf}


def decode_value(value: Any, schema: Mapping[str, Any] | None, column_type: str) -> Any:
    """The value for a column of this SQL type. Raises ValueError or ArithmeticError."""
    logical = str(schema.get("name")).rpartition(".")[2] if schema else WITHOUT_SCHEMA.get(column_type, "")
    if isinstance(value, list) and column_type.endswith("]"):
        return [decode_value(item, schema and schema.get("items"), column_type.rpartition("[")[0]) for item in value]
    if type(value) is Decimal and logical not in SPANS and column_type.startswith(("DECIMAL", "VARCHAR")):
        return value
    if column_type in ("JSON", "VARCHAR") and logical != "VariableScaleDecimal" and isinstance(value, NOT_PLAIN):
        return _replace_decimals(value, lambda number: msgspec.Raw(str(number)))
    if column_type.startswith(("STRUCT", "MAP")) and "DECIMAL" not in column_type:  # it may have a JSON member
        return _replace_decimals(value, float)
    if type(value) in (int, float, Decimal):
        return _of_number(float(value) if type(value) is Decimal else value, logical, column_type)
    if isinstance(value, dict) and logical == "VariableScaleDecimal":
        return _decimal(value.get("value", ""), value.get("scale", 0))
    if not isinstance(value, str):
        return value
    if schema and logical == "Decimal":
        return _decimal(value, schema.get("parameters", {}).get("scale", 0))
    if logical == "Bits" and NUMERIC.fullmatch(column_type):
        return int.from_bytes(b64decode(value), "little")
    if column_type == "BLOB":  # a deletion passes no other decoder
        return b64decode(value, validate=True)
    if column_type in ("DOUBLE", "FLOAT"):
        return INFINITE_NUMBERS.get(value, value)
    if logical == "Json" and column_type == "JSON" and not value.startswith(("{", "[")):
        return msgspec.Raw(msgspec.json.encode(json.loads(value)))  # or 3 would be taken for the string "3"
    if column_type == "INTERVAL" and (parts := ISO_INTERVAL.fullmatch(value)):
        years, months, days, hours, minutes = map(int, parts.groups()[:5])
        seconds = 3600 * hours + 60 * minutes + Decimal(parts[6])
        return pa.MonthDayNano([12 * years + months, days, int(seconds * 10**9)])
    return value.removesuffix("Z") if column_type == "DATE" else value


def has_infinite_time(value: Any) -> bool:
    """Whether a decoded value is an infinite time or date, or an array with one."""
    if type(value) is list:
        return any(map(has_infinite_time, value))
    return type(value) is str and value in (INFINITY, MINUS_INFINITY)


def has_number(value: Any) -> bool:
    """Whether a decoded value is still a number, or an array with one."""
    return any(map(has_number, value)) if type(value) is list else type(value) in (int, float)


def _replace_decimals(value: Any, convert: Callable[[Decimal], Any]) -> Any:
    """In JSON text, a Decimal would get quotes."""
    if isinstance(value, dict):
        return {name: _replace_decimals(item, convert) for name, item in value.items()}
    if isinstance(value, list):
        return [_replace_decimals(item, convert) for item in value]
    return convert(value) if type(value) is Decimal else value


def _of_number(number: float, logical: str, column_type: str) -> Any:
    if (logical in MOMENTS or column_type.startswith("TIMESTAMP")) and not NUMERIC.fullmatch(column_type):
        infinities: Mapping[Any, str] = INFINITE_DAYS if logical == "Date" else INFINITE_MOMENTS
        if number in infinities:
            return infinities[number]
    unit_ns = MOMENTS.get(logical) or SPANS.get(logical)
    if unit_ns is None or NUMERIC.fullmatch(column_type):
        return number
    span = timedelta(microseconds=number * unit_ns // 1000)
    if logical in MOMENTS:
        return (EPOCH + span).date() if logical == "Date" else EPOCH + span
    if column_type == "INTERVAL":
        return span
    if logical not in TIMES:
        return number
    if span.days:  # MySQL's TIME goes from -838 to 838 hours
        raise ValueError(f"{span} is not a time of day. Declare the column as INTERVAL")
    return (EPOCH + span).time()


def _decimal(encoded: str, scale: Any) -> Decimal:
    return Decimal(int.from_bytes(b64decode(encoded), signed=True)).scaleb(-int(scale), EXACT)
