"""Which values fit the types of ClickHouse."""

from __future__ import annotations

import re
from datetime import date, datetime
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from typing import Any

from rainband import UsageError
from rainband.connectors.column_stores import values as fits
from rainband.connectors.column_stores.values import Column, Fit

# Servers store times beyond these limits, but many versions then compute with the limit instead.
FIRST, LAST = datetime(1900, 1, 1), datetime(2299, 12, 31, 23, 59, 59, 999_999)
LAST_IN_NANOSECONDS = datetime(2262, 4, 11, 23, 47, 16)


def _string(value: Any) -> Any:
    return value if type(value) is bytes else fits.TEXT(value).encode()


def _fixed_string(size: int) -> Fit:
    def convert(value: Any) -> Any:
        if len(data := _string(value)) != size:
            raise ValueError(f"it does not have {size} bytes")
        return data

    return Fit(convert, bytes(size))


def _enum(numbers: dict[str, int]) -> Fit:
    names = {number: name for name, number in numbers.items()} | {name: name for name in numbers}

    def convert(value: Any) -> str:
        if type(value) not in (str, int) or value not in names:
            raise ValueError("it is not a member")
        return names[value]

    return Fit(convert, next(iter(numbers)), str, lambda values: numbers.keys() >= set(values))


SIMPLE = {
    "Bool": fits.TRUTH, "Date": fits.days(date(1970, 1, 1), date(2149, 6, 6)),
    "Date32": fits.days(FIRST.date(), LAST.date()),
    "DateTime": fits.ticks(0, datetime(1970, 1, 1), datetime(2106, 2, 7, 6, 28, 15)), "Float32": fits.SINGLE,
    "Float64": fits.DOUBLE, "IPv4": fits.address(IPv4Address), "IPv6": fits.address(IPv6Address),
    "String": Fit(_string, b"", str, fits.is_text), "UUID": fits.UUIDS,
}  # fmt: skip


def _fit_of(kind: Any) -> Fit:
    """`kind` is a type of clickhouse-connect."""
    fit = _fit_of_values(kind, type(kind).__name__)
    return fit.or_none() if kind.nullable else fit


def _fit_of_values(kind: Any, name: str) -> Fit:
    if integer := re.fullmatch(r"(U?)Int(\d+)", name):
        return fits.whole(int(integer[2]), signed=not integer[1])
    if name.startswith(("Decimal", "BigDecimal")):
        return fits.decimal(kind.prec, kind.scale)
    match name:
        case "DateTime64":
            return fits.ticks(kind.scale, FIRST, LAST_IN_NANOSECONDS if kind.scale == 9 else LAST)
        case "FixedString":
            return _fixed_string(kind.byte_size)
        case "Enum8" | "Enum16":
            return _enum(dict(zip(kind.type_def.keys, kind.type_def.values, strict=True)))
        case "Array":
            return fits.items(_fit_of(kind.element_type))
        case "Map":
            return fits.pairs(_fit_of(kind.key_type), _fit_of(kind.value_type))
        case "Tuple":
            return fits.record(kind.element_names, list(map(_fit_of, kind.element_types)))
        case "SimpleAggregateFunction":
            return _fit_of(kind.element_type)
    return SIMPLE[name]


@lru_cache(1024)
def column_of(name: str, type_name: str) -> Column:
    """Raises UsageError for a type that may change values, as JSON does when it drops nulls and parses text."""
    from clickhouse_connect.datatypes.registry import get_from_name

    try:
        return Column(name, type_name, _fit_of(get_from_name(type_name)))
    except KeyError:
        problem = f"rainband cannot tell whether the {type_name:.80} column '{name}' keeps a value as it is"
        raise UsageError(problem, "Write into a String column, and let a DEFAULT expression convert it") from None
