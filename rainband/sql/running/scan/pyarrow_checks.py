"""Refuses what pyarrow reads differently than a source does. Each check raises ValueError.

A batch is decoded record by record if pyarrow cannot read it. So without these checks, a record's result would depend
on whether it has a bad neighbour.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from datetime import date
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from rainband.formats import Fields
from rainband.formats.json.key_spellings import KeySpellings
from rainband.formats.json.nested_keys import list_all_keys
from rainband.formats.script_types import SQL_UUID
from rainband.sql.running.arrow_values import is_day_number
from rainband.sql.running.tables import Arrow
from rainband.sql.types import DECIMAL_DIGITS

EARLY_DATE = np.datetime64(date(1, 1, 2))  # no offset moves a time of the year 0 beyond it
NEGATIVE_ZERO = re.compile(rb"-0\s*[,\]}]")

_skip_value = msgspec.json.Decoder(msgspec.Raw).decode


def check_syntax(records: Sequence[bytes]) -> None:
    """Check that each record is one JSON value. pyarrow ignores where records end, and typos in unread fields."""
    if not (_are_valid(records) or _are_valid(map(_without_constants, records))):
        raise ValueError("a record is not JSON")


def _are_valid(records: Iterable[bytes]) -> bool:
    try:
        deque(map(_skip_value, records), maxlen=0)
    except msgspec.DecodeError, RecursionError:
        return False
    return True


def _without_constants(record: bytes) -> bytes:
    """Replace NaN and Infinity, which only msgspec rejects, with something that is valid in the same places."""
    return record.replace(b"NaN", b"[]").replace(b"-Infinity", b"[]").replace(b"Infinity", b"[]")


def check_values(table: Arrow, data: bytes) -> None:
    """Check the `table` that pyarrow has made of the JSON in `data`. That is searched only if a value is suspect."""
    for column in table.columns:
        for values in _find_leaves(column):
            if _has_early_date(values) and b'"0000-' in data:
                raise ValueError("Python has no year 0")
            if _has_negative_zero(values) and NEGATIVE_ZERO.search(data):
                raise ValueError("for Python, -0 is an integer, which has no sign")


def check_day_numbers(table: Arrow, *, are_allowed: bool) -> None:
    """Check the nested dates that pyarrow has parsed. It reads them only from numbers, and takes any for days."""
    for column in table.columns:
        for values in _find_leaves(column):
            if pa.types.is_date(values.type) and values.null_count < len(values):
                days = values.drop_null().cast(pa.int32()).to_numpy()
                if not (are_allowed and is_day_number(days).all()):
                    raise ValueError("a number is not a date")


def check_nested_keys(table: Arrow, data: bytes) -> None:
    """Check that no nested field is NULL because the JSON in `data` spells it in another way."""
    names = {name for column in table.columns for name in _find_null_fields(column)}
    if names and KeySpellings(Fields(sorted(names)).read).find_others(list_all_keys([data])):
        raise ValueError("a nested field is spelled in another way")


def _find_null_fields(values: Any) -> Iterator[str]:
    """Yield the fields, at any depth, that are NULL in a struct that is not."""
    if pa.types.is_struct(values.type):
        for field, child in zip(values.type, values.flatten(), strict=True):
            if child.null_count > values.null_count:
                yield field.name
            yield from _find_null_fields(child)
    elif pa.types.is_nested(values.type):
        yield from _find_null_fields(_list_items(values))


def _list_items(values: Any) -> Any:
    """Return the items of all lists, or the values of all maps."""
    if pa.types.is_map(values.type):
        return pa.chunked_array([chunk.items for chunk in values.chunks], values.type.item_type)
    return pc.list_flatten(values)


def _find_leaves(values: Any) -> Iterator[Any]:
    if pa.types.is_struct(values.type):
        for field in values.flatten():
            yield from _find_leaves(field)
    elif pa.types.is_nested(values.type):
        yield from _find_leaves(_list_items(values))
    else:
        yield values


def _has_early_date(values: Any) -> bool:
    is_dated = pa.types.is_date(values.type) or (pa.types.is_timestamp(values.type) and values.type.unit != "ns")
    return is_dated and bool((values.to_numpy() < EARLY_DATE).any())


def _has_negative_zero(values: Any) -> bool:
    if not pa.types.is_floating(values.type):
        return False
    numbers = values.to_numpy()
    return bool(np.signbit(numbers[numbers == 0]).any())


def may_wrap(kind: Any) -> bool:
    """Whether pyarrow may turn a number that is too large for this type into another one, when it adds the decimals."""
    return bool(pa.types.is_decimal128(kind) and kind.precision + kind.scale > DECIMAL_DIGITS)


def widen_decimals(field: Any) -> Any:
    """Return the field with 256 bits for each decimal that `may_wrap`. A number that is too large is invalid there."""
    kind = field.type
    if pa.types.is_struct(kind):
        return field.with_type(pa.struct(list(map(widen_decimals, kind))))
    if pa.types.is_list(kind):
        return field.with_type(pa.list_(widen_decimals(kind.value_field)))
    return field.with_type(pa.decimal256(kind.precision, kind.scale)) if may_wrap(kind) else field


def check_magnitudes(texts: Any, kind: Any) -> None:
    """Check text before it is cast to a decimal that `may_wrap`. The cast refuses what is only a little too large."""
    if pc.any(pc.greater(pc.abs(texts.cast(pa.float64())), float(10 ** (kind.precision - kind.scale)))).as_py():
        raise ValueError("a number is too large")


def check_uuids(values: Any) -> None:
    """Check the text of a UUID column. The query would also reject a bad one, but could not say where it is from."""
    if not pc.all(pc.match_substring_regex(values, f"^(?:{SQL_UUID.pattern})$"), min_count=0).as_py():
        raise ValueError("a text is not a UUID")
