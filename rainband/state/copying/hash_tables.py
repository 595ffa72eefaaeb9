"""Scans of a whole collection. `setup.py` puts the twins in `hash_tables.h` in their place for compiled code.

A `State` is scanned several times in each call, and an iterator costs four times as much as reading the hash table.
"""

from __future__ import annotations

from itertools import chain
from math import isfinite
from operator import is_
from typing import Any

JSON_DEPTH_MAX = 64
JSON_CONTAINERS_MAX = 1 << 16  # lists that share their parts could otherwise take for ever


def is_flat(collection: Any, kinds: frozenset[type]) -> bool:
    """Whether a set's members or a dict's keys and values have only these types, which include the JSON scalars."""
    return kinds.issuperset(map(type, _parts(collection)))


def is_flat_row(row: Any, kinds: frozenset[type]) -> bool:
    """`is_flat` for a tuple or a list."""
    return kinds.issuperset(map(type, row))


def is_flat_record(entries: Any, kinds: frozenset[type]) -> bool:
    """Whether it is a non-empty dict whose keys are non-empty strings, and whose values have only these types."""
    if type(entries) is not dict or not entries:
        return False
    return all(type(key) is str and key for key in entries) and kinds.issuperset(map(type, entries.values()))


def are_identical(members: Any, others: Any) -> bool:
    """Whether two sets hold the very same objects in the same order."""
    return len(members) == len(others) and all(map(is_, members, others))


def same_items(entries: Any, others: Any, are_same: Any, depth: object) -> bool:
    """Whether the keys and values of two dicts pass `are_same` wherever they are not identical. No OrderedDict."""
    if len(entries) != len(others):
        return False
    for part, other in zip(_parts(entries), _parts(others)):  # noqa: B905
        if part is not other and not are_same(part, other, depth):
            return False
    return True


def survives_json(value: Any) -> bool:
    """Whether JSON gives `value` back as it is. It is also False for a value that is too deep or too large to scan."""
    return _scan_json(value, JSON_DEPTH_MAX, JSON_CONTAINERS_MAX) >= 0


def _scan_json(value: Any, depth: int, left: int) -> int:
    """Return how many of `left` containers may still be scanned, or -1 if `value` does not survive."""
    kind = type(value)
    if kind is str or kind is bool or value is None:
        return left
    if kind is float:
        return left if isfinite(value) else -1
    if kind is int:
        return left if -(1 << 63) <= value < 1 << 63 else -1  # far below the limit of any parser
    if depth == 0 or left == 0:
        return -1
    if kind is dict and all(type(key) is str for key in value):
        value = value.values()
    elif kind is not list:
        return -1
    left -= 1
    for part in value:
        left = _scan_json(part, depth - 1, left)
        if left < 0:
            break
    return left


def _parts(collection: Any) -> Any:
    return chain(collection.values(), collection) if isinstance(collection, dict) else collection
