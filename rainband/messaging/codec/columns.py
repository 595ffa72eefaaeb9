"""Turns rows into columns and checks the types in a column: the inner loops of codec and sinks. Compiled."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from math import isfinite
from typing import Any, Final
from uuid import UUID
from zoneinfo import ZoneInfo

from mypy_extensions import i64

DEPTH_MAX: Final = 64
CONTAINERS_MAX: Final = 1 << 24
CACHED_ROWS: Final = 128
SURE_TYPES: Final = frozenset((type(None), bool, int, float, str, bytes, date, timedelta, Decimal, UUID))
SURE_ZONES: Final[frozenset[type]] = frozenset((type(None), timezone, ZoneInfo))

# Fields of the dataclasses, named tuples and structs that are known to be sendable. Enums have none.
shapes: Final[dict[type, tuple[str, ...]]] = {}
wrappers: Final[set[type]] = set()  # see wrapped_rows.py


def columns_of(given: Sequence[tuple[object, ...]]) -> list[list[object]]:
    """The columns of at least one row. Raises ValueError if the rows have different widths."""
    rows: list[tuple[object, ...]] = given if isinstance(given, list) else list(given)  # compiled, a list is faster
    width: i64 = len(rows[0])
    for row in rows:
        if len(row) != width:
            raise ValueError("rows differ in width")
    columns: list[list[object]] = []
    at: i64 = 0
    while at < width:
        columns.append([row[at] for row in rows])
        at += 1
    return columns


def columns_at(rows: list[tuple[Any, ...]], positions: list[int]) -> list[list[Any]]:
    """Some columns of many rows. It takes a few rows at a time, which stay in the processor's cache."""
    columns: list[list[Any]] = [[] for _ in positions]
    for start in range(0, len(rows), CACHED_ROWS):
        block = rows[start : start + CACHED_ROWS]
        for index, at in enumerate(positions):
            columns[index].extend([row[at] for row in block])
    return columns


def columns_of_dicts(dicts: list[dict[object, object]]) -> list[list[object]] | None:
    """The values under each key, or None unless all dicts have the same texts as keys, in the same order."""
    keys = list(dicts[0])
    columns: list[list[object]] = [[] for _ in keys]
    for entries in dicts:
        if len(entries) != len(keys):
            return None
        at: i64 = 0
        for key, value in entries.items():
            if type(key) is not str or (key is not keys[at] and key != keys[at]):
                return None
            columns[at].append(value)
            at += 1
    return columns


def types_of(values: Any) -> set[type]:
    """The types of all values but None."""
    column: list[object] = values if type(values) is list else list(values)
    kinds: set[type] = set()
    last: object = None
    for value in column:
        if type(value) is not last and value is not None:
            last = type(value)
            kinds.add(type(value))
    return kinds


def zones_of(moments: list[Any]) -> list[Any]:
    """The `tzinfo` of each run of times that share one. It is no set, because some libraries' zones have no hash."""
    zones: list[Any] = []
    for moment in moments:
        if moment is not None and (not zones or moment.tzinfo is not zones[-1]):
            zones.append(moment.tzinfo)
    return zones


def is_document(value: object, types: frozenset[type], depth: i64 = DEPTH_MAX) -> bool:
    """Whether `value` has only lists, dicts with text as keys, finite floats, and values of these exact `types`."""
    kind = type(value)
    if kind is list and isinstance(value, list) and depth > 0:
        return all(is_document(part, types, depth - 1) for part in value)
    if kind is dict and isinstance(value, dict) and depth > 0:
        return all(type(key) is str and is_document(part, types, depth - 1) for key, part in value.items())
    return kind in types or (kind is float and isinstance(value, float) and isfinite(value))


def surely_sendable(value: object) -> bool:
    """A fast check whether `value` and all its parts can be sent. If it returns False, the codec must check further."""
    return look_inside(value, DEPTH_MAX, CONTAINERS_MAX) >= 0


def look_inside(value: object, depth: i64, left: i64) -> i64:
    """Check the parts of `value`. Returns how many of `left` containers may still be checked, or -1 if the codec must
    check further.
    """
    kind = type(value)
    if kind is str or kind is int or (kind is not dict and kind is not list and kind in SURE_TYPES):  # a set is slower
        return left
    if depth == 0 or left == 0:
        return -1
    if kind is list and isinstance(value, list):
        return left - 1 if has_only_types(SURE_TYPES, value) else look_at_each(value, depth - 1, left - 1)
    if kind is dict and isinstance(value, dict):
        left -= 1
        for key, part in value.items():
            if type(key) is not str:
                left = look_inside(key, depth - 1, left)
            if left >= 0:
                left = look_inside(part, depth - 1, left)
            if left < 0:
                return -1
        return left
    if kind is tuple and isinstance(value, tuple):
        return look_at_items(value, depth - 1, left - 1)
    if isinstance(value, tuple) and kind in wrappers and value[0] is False:
        parts: tuple[Any, ...] = value[1]
        return look_at_items(parts[0], depth - 3, left - 3) if depth > 3 and left > 3 else -1  # the rest are names
    if kind is set or kind is frozenset:
        return look_at_each(value, depth - 1, left - 1)
    if kind is datetime and isinstance(value, datetime):
        return left if type(value.tzinfo) in SURE_ZONES else -1
    fields = shapes.get(kind)
    if fields is None:
        return -1
    if not fields:
        return left
    # Attributes that are not fields are not checked here, because that would take longer than everything else. The
    # codec finds them.
    return look_at_each([getattr(value, name, NotImplemented) for name in fields], depth - 1, left - 1)


def look_at_items(items: tuple[object, ...], depth: i64, left: i64) -> i64:
    for item in items:
        kind = type(item)
        if kind is not str and kind is not int and kind is not float and kind is not bool:
            left = look_inside(item, depth, left)
            if left < 0:
                return -1
    return left


def look_at_each(parts: Any, depth: i64, left: i64) -> i64:
    last: object = None
    for part in parts:
        kind = type(part)
        if kind is not last:
            if kind in SURE_TYPES:
                last = kind
            else:
                left = look_inside(part, depth, left)
                if left < 0:
                    return -1
    return left


def is_native(value: object, depth: i64) -> bool:
    """Whether MessagePack gives `value` back as it is, and it has at most `depth` levels of lists and dicts."""
    return look_for_native(value, depth, CONTAINERS_MAX) >= 0


def look_for_native(value: object, depth: i64, left: i64) -> i64:
    """Returns how many of `left` containers may still be checked, or -1 if `value` is not native."""
    kind = type(value)
    if kind is str or kind is int or kind is float or kind is bool or value is None or kind is bytes:
        return left
    if depth == 0 or left == 0:
        return -1
    left -= 1
    if kind is list and isinstance(value, list):
        for part in value:
            left = look_for_native(part, depth - 1, left)
            if left < 0:
                return -1
        return left
    if kind is dict and isinstance(value, dict):
        for key, part in value.items():
            left = look_for_native(part, depth - 1, left)
            if left < 0 or type(key) is not str:
                return -1
        return left
    if kind is datetime and isinstance(value, datetime) and value.tzinfo is UTC and not value.fold:
        return left
    return -1


def has_only_types(types: frozenset[type], column: list[object]) -> bool:
    """Whether the exact type of every value is among `types`."""
    last: object = None
    for value in column:
        kind = type(value)
        if kind is not last:
            if kind not in types:
                return False
            last = kind
    return True
