"""Converts between the values of pymongo and those that rows can have. `bson` is imported when it is used."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal, DecimalException
from functools import cache
from importlib import import_module
from types import NoneType
from typing import Any
from uuid import UUID

from rainband.formats.json.embedded import parse_json
from rainband.formats.plain import NanoTime, plain
from rainband.messaging.json_text import JsonText

SAME = frozenset((NoneType, bool, int, float, str, bytes))  # in Python and in BSON, but for the size of an int
OBJECT_ID = re.compile(r"[0-9a-f]{24}")
DEPTH_MAX = 100
INT_MAX = 2**63 - 1


@dataclass(frozen=True)
class BsonValue:
    """A value that Python has no type for. `document` is the BSON of {"v": value}."""

    document: bytes


@cache
def _bson() -> Any:
    import_module("bson.json_util")
    return import_module("bson")


def python_value(value: Any, exact: bool = False) -> Any:
    """An ObjectId becomes its text, and a value of another type that Python lacks becomes Extended JSON.

    With `exact`, both become a BsonValue, and a long stays pymongo's subclass of int.
    """
    kind = type(value)
    if kind in SAME:
        return value
    if kind is dict:
        return {name: item if type(item) in SAME else python_value(item, exact) for name, item in value.items()}
    if kind is list:
        return [item if type(item) in SAME else python_value(item, exact) for item in value]
    if kind is datetime:
        return value.replace(tzinfo=UTC)
    bson = _bson()
    if kind is bson.ObjectId and not exact:
        return str(value)
    if kind is bson.Int64:
        return value if exact else int(value)
    if kind is bson.Decimal128:
        return value.to_decimal()
    if kind is bson.Binary and value.subtype == bson.UUID_SUBTYPE and len(value) == 16:
        return UUID(bytes=bytes(value))
    if kind is bson.DBRef:
        return python_value(dict(value.as_doc()), exact)
    if exact:
        return BsonValue(bson.encode({"v": value}))
    return bson.json_util.json.loads(bson.json_util.dumps(value))


def python_values(values: list[Any], exact: bool = False) -> list[Any]:
    """The same for a column, which is faster."""
    kinds = set(map(type, values))
    if kinds <= SAME:
        return values
    if kinds == {_bson().ObjectId} and not exact:
        return list(map(str, values))
    return [python_value(value, exact) for value in values]


def bson_value(value: Any, cuts_times: bool = False, depth: int = 1) -> Any:
    """What pymongo writes for a value. Raises ValueError or TypeError if BSON cannot hold it exactly."""
    kind = type(value)
    if kind is BsonValue:
        bson = _bson()
        codec = bson.CodecOptions(datetime_conversion=bson.DatetimeConversion.DATETIME_AUTO)
        return bson.decode(value.document, codec)["v"]
    if kind is JsonText:
        return bson_value(parse_json(value, Decimal), cuts_times, depth)
    if kind not in SAME:
        if kind is _bson().Int64:
            return value
        kind = type(value := plain(value))
    if kind in SAME and (kind is not int or -INT_MAX - 1 <= value <= INT_MAX):
        return value
    if kind in (dict, list):
        if depth >= DEPTH_MAX:
            raise ValueError(f"it is nested more than {DEPTH_MAX} levels deep")
        if kind is list:
            return [bson_value(item, cuts_times, depth + 1) for item in value]
        if odd := [name for name in value if type(name) is not str]:
            raise TypeError(f"the keys of a dict must be text, but one is {odd[0]!r:.80}")
        return {name: bson_value(item, cuts_times, depth + 1) for name, item in value.items()}
    if kind in (datetime, NanoTime):
        if not cuts_times and (kind is NanoTime or value.microsecond % 1000):
            raise ValueError(f"MongoDB keeps only milliseconds of {value.isoformat(' ')}. Set cut_times to allow that")
        return value.moment if kind is NanoTime else value
    if kind in (int, Decimal):
        return _decimal(value)
    if kind is UUID:
        return _bson().Binary.from_uuid(value)
    return datetime.combine(value, time()) if kind is date else str(value)


def object_id(value: Any) -> Any:
    """The ObjectId that a text spells, or else the value itself."""
    return _bson().ObjectId(value) if type(value) is str and OBJECT_ID.fullmatch(value) else value


def with_longs(value: Any) -> Any:
    """A result of `bson_value`, with all its integers as longs. pymongo stores a small int with 32 bits."""
    if type(value) is list:
        return list(map(with_longs, value))
    if type(value) is dict:
        return {name: with_longs(item) for name, item in value.items()}
    return _bson().Int64(value) if type(value) is int else value


def _decimal(number: int | Decimal) -> Any:
    try:
        return _bson().Decimal128(Decimal(number))
    except DecimalException:
        raise ValueError("MongoDB keeps only 34 digits of a number, and exponents of about 6,000") from None
