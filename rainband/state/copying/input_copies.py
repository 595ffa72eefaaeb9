"""Copies inputs for user code, which may modify them. The engine keeps the originals for retries and other readers.

Only collections and models are copied, and none of their code runs. State must copy every object, so `values.py` falls
back on `copy.deepcopy`. Here, any other object stays shared: see `local/shared_values.py`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import force_setattr

from rainband.messaging.codec.value_types import new_object, new_tuple, set_attribute
from rainband.models import FROZEN_DICTS
from rainband.state.copying.class_forms import COUNTER, DEFAULT_DICT, DEQUE, ORDERED_DICT, form_of
from rainband.state.copying.hash_tables import is_flat, is_flat_row
from rainband.state.copying.values import SCALAR_TYPES, copy_struct, is_scalar
from rainband.topology.tuples import Tuple, make_tuple

DEPTH_MAX: Final = 140  # more than any value that can be emitted, so a deeper one probably contains itself
SHALLOW: Final = -1  # a depth at which no parts are copied
get_attribute: Final[Any] = object.__getattribute__


def copy_input(value: Any, depth: int = 0) -> Any:
    """Return a copy, or the value itself if it has nothing to copy or cannot be copied."""
    try:
        return copy_part(value, depth)
    except Exception:
        return value


def copy_part(value: Any, depth: int) -> Any:
    """Raises RecursionError below DEPTH_MAX."""
    if depth > DEPTH_MAX:
        raise RecursionError
    kind: Any = type(value)
    if kind is dict:
        entries: dict[object, object] = value
        return copy_entries(entries, entries.copy(), depth)
    if kind is list:
        items: list[object] = value
        if depth == SHALLOW or is_flat_row(items, SCALAR_TYPES):
            return items.copy()
        return [copy_part(part, depth + 1) for part in items]
    if isinstance(value, Tuple):
        row = copy_part(value._values, depth)
        return value if row is value._values else make_tuple(row, value._source, None)
    if isinstance(value, tuple):
        if depth == SHALLOW or is_flat_row(value, SCALAR_TYPES) or not (kind is tuple or form_of(kind).is_plain_model):
            return value
        parts: tuple[object, ...] = value
        copies = tuple([copy_part(part, depth + 1) for part in parts])
        return copies if kind is tuple else new_tuple(kind, copies)
    return value if is_scalar(value) else value.copy() if kind is set else copy_object(value, kind, depth)


def copy_entries(entries: dict[object, object], copy: dict[object, object], depth: int) -> object:
    """Turn the shallow `copy` into a deep one."""
    if depth != SHALLOW and not is_flat(entries, SCALAR_TYPES):
        for key, part in entries.items():
            if not is_scalar(part):
                copy[key] = copy_part(part, depth + 1)
    return copy


def copy_object(value: Any, kind: Any, depth: int) -> object:
    """Copy a model or a container from `collections`. Any other object is returned as it is."""
    form = form_of(kind)
    if form.shape == DEQUE:
        return kind(copy_part(list(value), depth), value.maxlen)
    if kind in FROZEN_DICTS:  # whose values may still be changed in place
        return kind(copy_part(dict(value), depth))
    if form.shape in (COUNTER, DEFAULT_DICT, ORDERED_DICT):
        return copy_entries(value, value.copy(), depth)
    if not form.is_plain_model or (form.is_frozen and is_flat(form.attributes(value), SCALAR_TYPES)):
        return value
    copy = copy_struct(value) if form.is_struct else new_object(kind)
    set_slot: Any = force_setattr if form.is_struct else set_attribute
    if form.has_dict:
        set_slot(copy, "__dict__", copy_part(get_attribute(value, "__dict__"), depth))
    for name in form.model_slots:
        try:
            part = get_attribute(value, name)
        except AttributeError:
            continue
        if depth != SHALLOW:
            set_slot(copy, name, copy_part(part, depth + 1))
        else:  # an assignment to a pydantic model also changes the collections in its slots
            set_slot(copy, name, copy_part(part, depth) if name.startswith("__pydantic") else part)
    return copy


def is_frozen(value: Any) -> bool:
    """Whether it is a scalar, or a `Tuple` of scalars. No code can modify those."""
    return is_flat_row(value._values, SCALAR_TYPES) if isinstance(value, Tuple) else is_scalar(value)


class InputCopier:
    """Prepares values for the user code of the task with this `context`. Without one, it passes them on as they are."""

    def __init__(self, context: Any = None) -> None:
        self.context = context
        self.is_on: bool = context is not None and context._copies_inputs

    def copy(self, value: Any) -> Any:
        return copy_input(value) if self.is_on else value

    def copy_stored(self, value: Any, role: str = "") -> Any:
        """Copy a value that the task keeps, and watch the parts that stay shared."""
        if self.context is None or is_frozen(value):
            return value
        self.watch(value, role)
        return self.copy(value)

    def copy_table_row(self, row: Any) -> Any:
        """Copy only the top level, because a row may be large, and is read many times."""
        if is_frozen(row):
            return row
        self.watch(row, "a table's row")
        return copy_input(row, SHALLOW) if self.is_on or type(row) is dict else row

    def watch(self, value: Any, role: str) -> None:
        """Have a test report it if the current call modifies `value`. A `role` says why it will be read again."""
        if self.context is not None and self.context._watch_shared is not None:
            self.context._watch_shared(value, role)


class CopyingCall:
    """Calls `callback` with a copy of a tuple or a batch. The loops of bolts bypass it for rows of scalars."""

    def __init__(self, callback: Callable[[Any], object]) -> None:
        self.callback = callback

    def __call__(self, argument: Any) -> object:
        return self.callback(copy_input(argument))


class ManualCopyingCall(CopyingCall):
    """A ManualBolt acks the very tuples that it gets, so only their values are replaced, unless the call raises."""

    def __call__(self, argument: Any) -> object:
        originals = replace_values(argument)
        try:
            return self.callback(argument)
        except BaseException:
            restore_values(originals)
            raise


def replace_values(argument: Any) -> dict[Tuple, Any]:
    """Give a tuple, or each tuple of a batch, a copy of its values. Returns the originals."""
    tups: list[Tuple] = argument if isinstance(argument, list) else [argument]
    originals = {tup: tup._values for tup in tups if not is_flat_row(tup._values, SCALAR_TYPES)}
    for tup in originals:
        tup._values = copy_input(tup._values)
    return originals


def restore_values(originals: dict[Tuple, Any]) -> None:
    for tup, values in originals.items():
        tup._values = values
