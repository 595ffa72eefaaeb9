"""Values in state: which can be changed in place, how to copy them, and which can be stored at all.

These functions run in every call, so they use plain loops, which compile to faster code than `all` or `map`.
"""

from __future__ import annotations

import copy
import pickle
from collections import OrderedDict
from collections.abc import Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

from msgspec import Struct
from msgspec.structs import force_setattr

from rainband.messaging.codec.values import check_value
from rainband.state.copying.class_forms import (
    COUNTER,
    DEFAULT_DICT,
    DEQUE,
    MEMBER,
    NUMBER,
    RECORD,
    STRUCT,
    Form,
    form_of,
    is_plain_array,
    is_plain_mapping,
)
from rainband.state.copying.hash_tables import are_identical, is_flat, is_flat_row, same_items
from rainband.state.pickles import dumps
from rainband.topology.tuples import ModelTuple, TimedTuple, Tuple, make_tuple

CONSTANT_TYPES: Final[frozenset[type]] = frozenset((
    type(None), bool, int, float, str, bytes, datetime, date, time, timedelta, Decimal, UUID, Tuple, TimedTuple,
    ModelTuple,
))  # fmt: skip
"""A received tuple counts as one constant value, since copying it for each read would cost too much."""

SCALAR_TYPES: Final = CONSTANT_TYPES - {Tuple, TimedTuple, ModelTuple}
PICKLABLE_TYPES: Final = SCALAR_TYPES - {datetime, time}  # whose time zone can be any object

UNSET: Final = object()  # the value of an empty slot
new_object: Final[Any] = object.__new__
new_dict: Final[Any] = dict.__new__
fill_dict: Final[Any] = dict.update
copy_struct: Final[Any] = getattr(Struct, "__copy__")  # noqa: B009 - its type stubs lack it
set_attribute: Final[Any] = object.__setattr__

DEPTH_MAX: Final = 32
"""A deeper value may refer to itself. It is left to `copy` and `pickle`, which are slower, but notice that."""


def is_constant(value: object) -> bool:
    """Whether a value of this type cannot be changed in place."""
    kind = type(value)
    return kind is int or kind is str or kind in CONSTANT_TYPES  # most are one of the first two, and a set is slower


def is_scalar(value: object) -> bool:
    kind = type(value)
    return kind is int or kind is str or value is None or kind in SCALAR_TYPES


def has_only_scalars(collection: object) -> bool:
    """For a set or a dict."""
    return is_flat(collection, SCALAR_TYPES)


def has_only(parts: Any, kinds: frozenset[type]) -> bool:
    """Whether each part has exactly one of these types, which include the JSON scalars."""
    if type(parts) is list or type(parts) is tuple:
        return is_flat_row(parts, kinds)
    if type(parts) is set or type(parts) is frozenset:
        return is_flat(parts, kinds)
    last: object = int
    for part in parts:
        kind = type(part)
        if kind is not last:
            if kind not in kinds:
                return False
            last = kind
    return True


def deeper(depth: int) -> int:
    if depth >= DEPTH_MAX:
        raise RecursionError
    return depth + 1


# Copying


def copied(value: object) -> object:
    """An independent copy. Constants are returned as they are."""
    try:
        return copy_of(value, 0)
    except RecursionError:
        return copy.deepcopy(value)


def copy_of(value: Any, depth: int) -> object:
    """Raises RecursionError below DEPTH_MAX."""
    kind = type(value)
    if kind is dict:
        entries: dict[object, object] = value
        made = entries.copy()
        if is_flat(entries, CONSTANT_TYPES):
            return made
        for key, part in entries.items():
            if not is_constant(part):
                made[key] = copy_of(part, deeper(depth))
        return made
    if kind is list:
        items: list[object] = value
        return items.copy() if has_only(items, CONSTANT_TYPES) else [copy_of(part, deeper(depth)) for part in items]
    if kind is set:
        return value.copy() if is_flat(value, CONSTANT_TYPES) else {copy_of(part, deeper(depth)) for part in value}
    if kind is tuple:
        return value if has_only(value, CONSTANT_TYPES) else tuple([copy_of(part, deeper(depth)) for part in value])
    return value if is_constant(value) else copy_instance(value, form_of(kind))


def copy_instance(value: Any, form: Form) -> object:
    """An object or a mapping of scalars needs no memo, which would cost about as much as the copy itself."""
    if form.has_only_dict:
        attributes: dict[Any, Any] = value.__dict__
        if is_flat(attributes, SCALAR_TYPES):
            made = new_object(type(value))
            # Not `copy`, whose keys would stay shared with the class. Python has no fast path for such attributes.
            set_part(made, form, "__dict__", {**attributes})
            return made
    elif is_plain_mapping(value, form):
        made = copy_mapping(value, form)  # first, because it loads the keys into the CPU's cache faster than the scan
        return made if is_flat(value, SCALAR_TYPES) else copy_entries(value, made, {id(value): made}, 1)
    return deep_copy(value, {}, 0)


def copy_mapping(value: Any, form: Form) -> Any:
    """A shallow copy of a mapping from `collections`."""
    if form.shape != COUNTER:
        return value.copy()
    made = new_dict(type(value))  # its own `copy` is written in Python
    fill_dict(made, value)
    return made


def set_part(made: Any, form: Form, name: str, part: object) -> None:
    """Set an attribute of a copy, without running code of its class."""
    if form.has_plain_setattr:
        setattr(made, name, part)  # faster than a call of `set_attribute`
    elif form.shape == STRUCT:
        force_setattr(made, name, part)
    else:
        set_attribute(made, name, part)


def shares_tuple(value: Any, depth: int = 0) -> bool:
    """Whether `copied(value)` shares a received tuple with `value`, and that has parts that can be changed in place."""
    if isinstance(value, Tuple):
        return not has_only(value._values, SCALAR_TYPES)
    kind = type(value)
    if kind is not dict and kind is not list and kind is not tuple and kind is not set:
        return False
    if (kind is dict or kind is set) and is_flat(value, SCALAR_TYPES):
        return False
    return depth >= DEPTH_MAX or any_shares_tuple([*value, *value.values()] if kind is dict else value, depth + 1)


def any_shares_tuple(parts: Any, depth: int = 0) -> bool:
    for part in parts:
        if not is_scalar(part) and shares_tuple(part, depth):
            return True
    return False


def deep_copied(value: Any) -> Any:
    """A faster `copy.deepcopy`. Unlike with `copied`, a list that the value refers to twice stays one list."""
    return value if is_scalar(value) else deep_copy(value, {}, 0)


def deep_copy(value: Any, memo: dict[Any, Any], depth: int) -> object:
    """`memo` is shared with `copy.deepcopy`, which copies the parts that have no known form."""
    if is_scalar(value):
        return value
    kind: object = type(value)
    if (kind is tuple or kind is frozenset) and has_only(value, SCALAR_TYPES):
        return value
    if isinstance(value, Tuple) and has_only(value._values, SCALAR_TYPES):
        return value
    address: object = id(value)
    made: Any = memo.get(address)
    if made is not None:
        return made
    depth += 1
    if depth > DEPTH_MAX:  # compiled code has no recursion limit
        return copy.deepcopy(value, memo)
    if kind is dict:
        made = memo[address] = value.copy()
        return made if is_flat(value, SCALAR_TYPES) else copy_entries(value, made, memo, depth)
    if kind is list or kind is set:
        made = memo[address] = value.copy()
        return copy_items(value, made, memo, depth)
    if kind is tuple:
        return memo.setdefault(address, tuple([deep_copy(part, memo, depth) for part in value]))
    if isinstance(value, Tuple):
        values = tuple([deep_copy(part, memo, depth) for part in value._values])
        return memo.setdefault(address, make_tuple(values, value._source, None))
    form = form_of(kind)
    if form.has_attributes:
        made = memo[address] = copy_struct(value) if form.shape == STRUCT else new_object(kind)
        return copy_attributes(value, made, form, memo, depth)
    if form.shape == DEQUE:
        made = memo[address] = value.copy()
        return copy_items(value, made, memo, depth)
    if is_plain_mapping(value, form):
        made = memo[address] = copy_mapping(value, form)
        return made if is_flat(value, SCALAR_TYPES) else copy_entries(value, made, memo, depth)
    if form.shape in (MEMBER, NUMBER) or (form.shape == RECORD and has_only(value, SCALAR_TYPES)):
        return value
    if form.shape == RECORD:  # `copy` would run the `__post_init__` of a Struct in it
        return memo.setdefault(address, value._make([deep_copy(part, memo, depth) for part in value]))
    return copy.deepcopy(value, memo)


def copy_items(items: Any, made: Any, memo: dict[Any, Any], depth: int) -> object:
    """Turn the shallow copy `made` into a deep one."""
    if not has_only(items, SCALAR_TYPES):
        made.clear()
        add_all = made.update if type(made) is set else made.extend
        add_all([deep_copy(part, memo, depth) for part in items])
    return made


def copy_entries(entries: dict[Any, Any], made: dict[Any, Any], memo: dict[Any, Any], depth: int) -> object:
    """Turn the shallow copy `made` into a deep one."""
    for key, part in entries.items():
        if not is_scalar(key) and deep_copy(key, memo, depth) is not key:
            break
        if not is_scalar(part):
            made[key] = deep_copy(part, memo, depth)
    else:
        return made
    made.clear()
    for key, part in entries.items():
        made[deep_copy(key, memo, depth)] = deep_copy(part, memo, depth)
    return made


def copy_attributes(value: Any, made: Any, form: Form, memo: dict[Any, Any], depth: int) -> object:
    if form.has_dict:
        attributes: dict[Any, Any] = value.__dict__
        set_part(made, form, "__dict__", copy_entries(attributes, attributes.copy(), memo, depth))
    for name in form.slots:
        part = getattr(value, name, UNSET)
        if part is not UNSET:
            set_part(made, form, name, deep_copy(part, memo, depth))
    return made


# Comparing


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


def are_same(value: Any, other: Any, depth: int) -> bool:
    """As `same`, but it raises what comparing the values raises."""
    if value is other:
        return True
    kind = type(value)
    if kind is not type(other):
        return False
    if kind is int or kind is str:
        return bool(value == other)
    if kind in CONSTANT_TYPES:
        return bool(value == other) and repr(value) == repr(other)
    depth = deeper(depth)
    if kind is dict:
        return same_entries(value, other, depth)
    if kind is list or kind is tuple:
        return same_parts(value, other, depth)
    if kind is set or kind is frozenset:
        return same_members(value, other, depth)
    form = form_of(kind)
    if form.has_attributes:
        depth += 2  # in a deep graph of objects, only pickle visits shared parts just once
        if form.has_dict and not same_entries(value.__dict__, other.__dict__, depth):
            return False
        return all(are_same(getattr(value, name, UNSET), getattr(other, name, UNSET), depth) for name in form.slots)
    if is_plain_mapping(value, form) and is_plain_mapping(other, form):
        has_same_factory = form.shape != DEFAULT_DICT or value.default_factory is other.default_factory
        return has_same_factory and same_entries(value, other, depth)
    if form.shape == RECORD or (form.shape == DEQUE and value.maxlen == other.maxlen):
        return same_parts(value, other, depth)
    if is_plain_array(value, form) and value.dtype is other.dtype and value.strides == other.strides:
        return bool(value.shape == other.shape and value.tobytes() == other.tobytes())
    # As copy.deepcopy takes an object apart: its class, its attributes, and its items if it is a collection.
    return same_parts(parts_of(value), parts_of(other), depth)


def same_parts(parts: Any, others: Any, depth: int) -> bool:
    """Whether two collections have equal parts in the same order."""
    if len(parts) != len(others):
        return False
    for part, other in zip(parts, others):  # noqa: B905 - compiled, only this form creates no pairs
        if part is not other and not are_same(part, other, depth):  # copies share their constants
            return False
    return True


def same_entries(entries: Any, others: Any, depth: int) -> bool:
    if type(entries) is not dict and isinstance(entries, OrderedDict):
        return same_parts(entries.values(), others.values(), depth) and same_parts(entries, others, depth)
    return same_items(entries, others, are_same, depth)


def same_members(members: Any, others: Any, depth: int) -> bool:
    if len(members) != len(others):
        return False
    if are_identical(members, others):
        return True
    if has_only_scalars(members) and members != others:
        return False
    twin = others.copy()  # it may have another order than the original, but it has that of any other copy
    if are_identical(members, twin) or same_parts(members, twin, depth):
        return True
    by_value = {part: part for part in others}
    return all(are_same(part, by_value.get(part, UNSET), depth) for part in members)


def parts_of(value: object) -> list[object]:
    """What a copy of an object is made from."""
    return [list(part) if isinstance(part, Iterator) else part for part in value.__reduce_ex__(4)]


# Checking


def flat_parts(value: Any) -> object:
    """What a value consists of, if that is only scalars and can surely be pickled. Otherwise None."""
    kind = type(value)
    if kind is dict or kind is set:
        return value if is_flat(value, PICKLABLE_TYPES) else None
    if kind is list or kind is tuple:
        return value if is_flat_row(value, PICKLABLE_TYPES) else None
    form = form_of(kind)
    if not form.is_importable or not form.has_attributes or (form.has_dict and not form.has_only_dict):
        return None
    return flat_parts(value.__dict__ if form.has_dict else [getattr(value, name, UNSET) for name in form.slots])


def problem_of(value: object) -> str:
    """Why this value cannot be stored, or '' if it can. Values that cannot be part of a tuple must be picklable."""
    try:
        return problem_in(value, 0)
    except RecursionError:
        return problem_of_pickle(value)


def problem_in(value: Any, depth: int) -> str:
    """Raises RecursionError below DEPTH_MAX."""
    kind = type(value)
    if (kind is dict or kind is set) and is_flat(value, CONSTANT_TYPES):
        return ""
    if kind is dict:
        entries: dict[object, object] = value
        for key, part in entries.items():
            if not is_constant(key) and (problem := problem_in(key, deeper(depth))):
                return problem
            if not is_constant(part) and (problem := problem_in(part, deeper(depth))):
                return problem
        return ""
    if kind is list or kind is tuple or kind is set or kind is frozenset:
        if not has_only(value, CONSTANT_TYPES):
            for part in value:
                if problem := problem_in(part, deeper(depth)):
                    return problem
        return ""
    if is_constant(value) or has_picklable_parts(value, set(), 1) or check_value(value) is None:
        return ""
    return problem_of_pickle(value)


def is_known_picklable(value: Any, passed: set[object], depth: int) -> bool:
    """Whether the classes of a value and its parts show that it can be pickled. `passed` has the ids of such parts."""
    kind = type(value)
    if kind is int or kind is str or kind in PICKLABLE_TYPES:
        return True
    if kind in SCALAR_TYPES:
        return value.tzinfo is None or form_of(type(value.tzinfo)).is_importable
    address: object = id(value)
    if address in passed:
        return True
    if depth >= DEPTH_MAX or not has_picklable_parts(value, passed, depth + 1):
        return False
    passed.add(address)
    return True


def has_picklable_parts(value: Any, passed: set[object], depth: int) -> bool:
    """False if only pickle can tell."""
    kind = type(value)
    if kind is dict:
        entries: dict[object, object] = value
        if is_flat(entries, PICKLABLE_TYPES):
            return True
        for key, part in entries.items():
            if not is_known_picklable(key, passed, depth) or not is_known_picklable(part, passed, depth):
                return False
        return True
    if kind is list or kind is tuple or kind is set or kind is frozenset:
        return all_picklable(value, passed, depth)
    if isinstance(value, Tuple):
        return all_picklable(value._values, passed, depth)
    form = form_of(kind)
    if not form.is_importable:
        return False
    if form.has_attributes:
        if form.has_dict and not has_picklable_parts(value.__dict__, passed, depth):
            return False
        return all(is_known_picklable(getattr(value, name, UNSET), passed, depth) for name in form.slots)
    if form.shape in (DEQUE, RECORD):
        return all_picklable(value, passed, depth)
    if form.shape == MEMBER:
        return value._member_map_.get(value._name_) is value
    if is_plain_mapping(value, form):
        if is_flat(value, PICKLABLE_TYPES):
            return True
        return all_picklable(value, passed, depth) and all_picklable(value.values(), passed, depth)
    return is_plain_array(value, form)


def all_picklable(parts: Any, passed: set[object], depth: int) -> bool:
    return has_only(parts, PICKLABLE_TYPES) or all(is_known_picklable(part, passed, depth) for part in parts)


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
