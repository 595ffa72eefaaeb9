"""Estimates how much memory a value takes, from a few items of each collection."""

from __future__ import annotations

import gc
import sys
from enum import Enum
from itertools import islice
from types import FunctionType, ModuleType
from typing import Any

from rainband.topology.tuples import Tuple

SAMPLED = 4
SMALL = 16
DEPTH_MAX = 4
FLAT = (str, int, float, bytes)


def memory_of(value: Any, depth: int = 0) -> float:
    """In bytes."""
    size = sys.getsizeof(value)
    if isinstance(value, FLAT) or depth > DEPTH_MAX:
        return size
    if isinstance(value, type | Enum | ModuleType | FunctionType):  # all rows share these
        return 0
    if type(value).__module__ == "numpy":  # an array that was unpickled does not own its data
        return max(size, getattr(value, "nbytes", 0))
    if isinstance(value, Tuple):
        return size + memory_of(value._values, depth)
    # Such as a LongList, most of which is elsewhere. A user's class may have that name for something else.
    if hasattr(type(value), "_memory_bytes") and type(value).__module__.startswith("rainband."):
        return float(value._memory_bytes())
    if isinstance(value, dict):
        return size + memory_of_items(value, depth) + memory_of_items(value.values(), depth)
    is_collection = isinstance(value, list | tuple | set | frozenset)
    return size + memory_of_items(value if is_collection else gc.get_referents(value), depth)


def memory_of_items(items: Any, depth: int) -> float:
    count = len(items)
    seen = count if count <= SMALL else SAMPLED  # the few fields of a row differ, the many items of a list do not
    return sum([memory_of(item, depth + 1) for item in islice(items, seen)]) * count / max(1, seen)
