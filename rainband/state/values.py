"""Values in state: which can be changed in place, how to copy them, and which can be stored at all."""

from __future__ import annotations

import copy
import pickle
from collections.abc import Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import repeat
from operator import is_
from typing import Any, Final
from uuid import UUID

from rainband.messaging.values import check_value
from rainband.state.pickles import dumps
from rainband.topology.tuples import TimedTuple, Tuple

CONSTANT_TYPES: Final[frozenset[type]] = frozenset((
    type(None), bool, int, float, str, bytes, datetime, date, time, timedelta, Decimal, UUID, Tuple, TimedTuple,
))  # fmt: skip
"""A received tuple counts as one constant value, since nobody changes it."""

DEPTH_MAX: Final = 32
"""A deeper value may refer to itself. It is left to `copy` and `pickle`, which are slower, but notice that."""


def is_constant(value: object) -> bool:
    """Whether a value of this type cannot be changed in place."""
    kind = type(value)
    return kind is int or kind is str or kind in CONSTANT_TYPES  # most are one of the first two, and a set is slower


def copied(value: object) -> object:
    """An independent copy. Constants are returned as they are."""
    try:
        return copy_of(value, 0)
    except RecursionError:
        return copy.deepcopy(value)


def deeper(depth: int) -> int:
    if depth >= DEPTH_MAX:
        raise RecursionError
    return depth + 1


def copy_of(value: object, depth: int) -> object:
    """Raises RecursionError below DEPTH_MAX."""
    kind = type(value)
    if kind in CONSTANT_TYPES:
        return value
    depth = deeper(depth)
    if kind is list:
        assert isinstance(value, list)
        return value[:] if all_constant(value) else [copy_of(part, depth) for part in value]
    if kind is dict:
        assert isinstance(value, dict)
        if all_constant(value.values()):
            return value.copy()
        return {key: copy_of(part, depth) for key, part in value.items()}
    if kind is set:
        assert isinstance(value, set)
        return value.copy() if all_constant(value) else {copy_of(part, depth) for part in value}
    if kind is tuple:
        assert isinstance(value, tuple)
        return value if all_constant(value) else tuple([copy_of(part, depth) for part in value])
    return copy.deepcopy(value)


def same(value: object, other: object) -> bool:
    """Whether two values are equal in every part. If that cannot be determined, they count as different.

    `==` is not enough: 1 == True, dicts in another order are equal, and a class may compare only an id.
    """
    try:
        try:
            return are_same(value, other, 0)
        except RecursionError:
            return dumps(value) == dumps(other)
    except Exception:
        return False


def are_same(value: object, other: object, depth: int) -> bool:
    """As `same`, but it raises what comparing the values raises."""
    if value is other:
        return True
    kind = type(value)
    if kind is not type(other):
        return False
    if kind in CONSTANT_TYPES:
        return bool(value == other) and repr(value) == repr(other)
    depth = deeper(depth)
    if kind is list or kind is tuple:
        return same_parts(value, other, depth)
    if kind is dict:
        assert isinstance(value, dict)
        assert isinstance(other, dict)
        return same_parts(value, other, depth) and same_parts(value.values(), other.values(), depth)
    if kind is set or kind is frozenset:
        assert isinstance(value, (set, frozenset))
        assert isinstance(other, (set, frozenset))
        others = {part: part for part in other}
        return len(value) == len(others) and all(are_same(part, others[part], depth) for part in value)
    # As copy.deepcopy takes an object apart: its class, its attributes, and its items if it is a collection.
    return same_parts(parts_of(value), parts_of(other), depth)


def same_parts(parts: Any, others: Any, depth: int) -> bool:
    """Whether two collections have equal parts in the same order."""
    if len(parts) != len(others):
        return False
    # Copies share their constants, so most comparisons end here.
    return all(map(is_, parts, others)) or all(map(are_same, parts, others, repeat(depth)))


def parts_of(value: object) -> list[object]:
    """What a copy of an object is made from."""
    return [list(part) if isinstance(part, Iterator) else part for part in value.__reduce_ex__(4)]


def all_constant(parts: object) -> bool:
    return CONSTANT_TYPES.issuperset(map(type, parts))  # type: ignore[call-overload]


def problem_of(value: object) -> str:
    """Why this value cannot be stored, or '' if it can. Values that cannot be part of a tuple must be picklable."""
    try:
        return problem_in(value, 0)
    except RecursionError:
        return problem_of_pickle(value)


def problem_in(value: Any, depth: int) -> str:
    kind = type(value)
    if kind in CONSTANT_TYPES:
        return ""
    if kind is list or kind is tuple or kind is set or kind is frozenset:
        return "" if all_constant(value) else next(filter(None, map(problem_in, value, repeat(deeper(depth)))), "")
    if kind is dict:
        return problem_in(list(value), depth) or problem_in(list(value.values()), depth)
    return "" if check_value(value) is None else problem_of_pickle(value)


def problem_of_pickle(value: object) -> str:
    try:
        data = dumps(value)
    except Exception as error:
        return f"{type(value).__name__} cannot be pickled ({error})"
    try:
        pickle.loads(data)
    except Exception as error:
        return f"{type(value).__name__} can be pickled, but not unpickled ({error})"
    return ""
