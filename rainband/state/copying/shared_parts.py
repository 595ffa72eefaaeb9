"""Finds out whether a value shares a mutable part with anything else, usually without looking at anything else.

The parts are those that `input_copies.py` copies. Most values have just been built, and CPython's reference counts show
that nothing else holds their parts. A count that is higher than expected only costs a closer look.
"""

from __future__ import annotations

import sys
from typing import Any, Final

from rainband.models import FROZEN_DICTS
from rainband.state.copying.class_forms import COUNTER, DEFAULT_DICT, DEQUE, ORDERED_DICT, form_of
from rainband.state.copying.hash_tables import is_flat, is_flat_row
from rainband.state.copying.values import SCALAR_TYPES, is_scalar

OWN_REFERENCES: Final = 2  # the list of parts, and the call that counts
# Compiled code would inline a direct `map`, and keep a reference of its own.
call_each: Final[Any] = map
count_references: Final[Any] = sys.getrefcount
get_attribute: Final[Any] = object.__getattribute__


def list_mutable_parts(values: list[object]) -> list[object]:
    """Return the collections and models among and inside `values`, each once. This empties `values`."""
    parts: list[object] = []
    seen: set[int] = set()
    while values:
        value = values.pop()
        if not is_scalar(value) and id(value) not in seen and add_children(value, values):
            seen.add(id(value))
            parts.append(value)
    return parts


def find_shared(parts: list[object], owners_max: int = 1) -> set[int]:
    """Return the ids of those `parts` that have more than `owners_max` owners, including variables of the caller."""
    counts: list[int] = list(call_each(count_references, parts))
    return {id(parts[at]) for at in range(len(parts)) if counts[at] > OWN_REFERENCES + owners_max}


def find_within(value: object, ids: set[int]) -> set[int]:
    """Return those `ids` that belong to parts of `value`. The search starts at the end, where the newest ones are."""
    found: set[int] = set()
    seen: set[int] = set()
    pending = [value]
    while pending and len(found) < len(ids):
        part = pending.pop()
        if is_scalar(part) or (address := id(part)) in seen:
            continue
        if address in ids:
            found.add(address)
        size = len(pending)
        if add_children(part, pending) and len(pending) > size:
            seen.add(address)
    return found


def add_children(value: Any, pending: list[object]) -> bool:
    """Add what `value` contains to `pending`, unless that is only scalars. Returns False if it is never copied."""
    kind: Any = type(value)
    if kind is dict:
        if not is_flat(value, SCALAR_TYPES):
            pending.extend(value.values())
        return True
    if kind is list or isinstance(value, tuple):
        if is_flat_row(value, SCALAR_TYPES):
            return kind is list
        pending.extend(value)
        return True
    if kind is set:
        return True
    form = form_of(kind)
    if form.shape == DEQUE:
        pending.extend(value)
        return True
    if form.shape in (COUNTER, DEFAULT_DICT, ORDERED_DICT) or kind in FROZEN_DICTS:
        pending.extend(value.values())
        return True
    if not form.is_plain_model or (form.is_frozen and is_flat(form.attributes(value), SCALAR_TYPES)):
        return False
    if form.has_dict:
        pending.append(get_attribute(value, "__dict__"))
    for name in form.model_slots:
        try:
            pending.append(get_attribute(value, name))
        except AttributeError:
            continue
    return True
