"""Scans of a whole set or dict. `setup.py` puts the twins in `hash_tables.h` in their place for compiled code.

A `State` is scanned several times in each call, and an iterator costs four times as much as reading the hash table.
"""

from __future__ import annotations

from itertools import chain
from operator import is_
from typing import Any


def is_flat(collection: Any, kinds: frozenset[type]) -> bool:
    """Whether the members of a set, or the keys and values of a dict, have only these types, which include `int`."""
    return kinds.issuperset(map(type, _parts(collection)))


def are_identical(collection: Any, other: Any) -> bool:
    """Whether two sets, or two dicts, hold the very same objects in the same order. Not for an OrderedDict."""
    return len(collection) == len(other) and all(map(is_, _parts(collection), _parts(other)))


def _parts(collection: Any) -> Any:
    return chain(collection, collection.values()) if isinstance(collection, dict) else collection
