"""Takes a model's instance apart in a spout, so that `rebuilding/` can make an equal one from its row."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Mapping, ValuesView
from enum import Enum
from functools import lru_cache
from typing import Any

from msgspec import UNSET

from rainband.formats.plain import SCALARS
from rainband.formats.rebuilding.adapters import find_adapter
from rainband.messaging.codec.remainders import CURRENT, write_header
from rainband.messaging.codec.values import PLAIN_TYPES, check_value, decode_rows, encode_rows
from rainband.models import (
    allows_extras,
    field_names,
    has_code,
    layout_of,
    other_attributes,
    values_by_field,
)
from rainband.state.copying.shared_parts import find_shared, list_mutable_parts
from rainband.state.copying.values import same

COMPARED_MAX = 32  # items. A larger collection is probably a table that all rows share
CARRIED_MAX = 256  # values, in all mutable attributes of an instance
CONTAINERS = (list, tuple, set, frozenset, deque, ValuesView)
SELF_CONTAINED = ("logging", "_thread")  # the modules of loggers and locks, which hold nothing of a record
MAY_BE_EMPTY = (str, bytes, list, tuple, dict, set, frozenset)
NO_LETTERS = re.compile(r"[\W_]+")
NOTHING: Mapping[str, Any] = {}
Names = tuple[str, ...]
OnOriginal = Callable[[str], None] | None


class RemainderWriter:
    """Makes the remainders of one model's instances. With `is_input`, their rows have what the model was given."""

    def __init__(self, model: Any, is_input: bool = False) -> None:
        self.model = model
        self.name = model.__name__
        self.is_input = is_input
        self.adapter = find_adapter(model)
        self.is_pydantic = self.adapter.traits.is_pydantic
        self.has_only_fields = self.is_pydantic and not has_code(model) and not allows_extras(model)
        self.names = frozenset(field_names(model))
        converted = {field.name for field in getattr(model, "__attrs_attrs__", ()) if field.converter}
        self.unconverted = self.names - converted  # a hook gets these as the model was given them
        # Rows with the same unset fields share their `__dict__`, which spares the garbage collector.
        self.of_unset = lru_cache(4096)(lambda unset: {"remainder": write_header(self.name, unset)})
        self.last_shape: tuple[int, Any, dict[str, Any]] = (-1, (), {})

    def write(
        self, made: Any, row: Mapping[str, Any] | None = None, changed: Any = None, on_original: OnOriginal = None
    ) -> str | bytes:
        """Return the remainder of `made`. `row` is needed unless it has exactly the instance's fields.

        `changed` has the earlier values of the fields that its hooks have changed, or is None if they are unknown.
        `on_original` gets the name of each field whose earlier value only the remainder has to carry.
        """
        attributes, unset, extras = self.adapter.take_apart(made)
        left_behind: Names = ()
        at_default: Names = ()
        earlier = NOTHING
        withholds_input = False
        if attributes and not PLAIN_TYPES.issuperset(map(type, attributes.values())):
            left_behind, at_default = self._remove_mutable(attributes)
        if left_behind and changed is None:
            earlier = _select_comparable(made, left_behind)
        elif left_behind and changed:
            earlier = self._select_originals(made, left_behind, changed)
            hidden = {name: value for name, value in earlier.items() if _hides(getattr(made, name, None), value)}
            if hidden and _can_carry(made, left_behind):
                attributes |= {name: getattr(made, name) for name in left_behind}
                left_behind = ()
                earlier = NOTHING
                withholds_input = True
            else:
                _report_originals(hidden, row or NOTHING, on_original)

        values = tuple(attributes.values())
        fields: Names = ()
        if row is not None:
            differing, unsendable = self._compare_fields(made, row)
            fields = tuple(differing)
            values += tuple(differing.values())
            left_behind += unsendable
        if earlier:
            values += tuple(earlier.values())
        if extras:
            values += (_select_sendable(extras),)
        is_lost = changed is None or bool(changed)
        header, prefix = _make_header(
            self.name, unset, tuple(attributes), left_behind, at_default, fields, bool(extras), self.is_input, is_lost,
            tuple(earlier), CURRENT, withholds_input,
        )  # fmt: skip
        return prefix + encode_rows([values]) if values else header

    def _remove_mutable(self, attributes: dict[str, Any]) -> tuple[Names, Names]:
        """Leave only what a row always carries. Returns the names for `Header.left_behind` and `Header.at_default`."""
        left_behind: Names = ()
        at_default: Names = ()
        for name, value in attributes.items():
            kind = value.__class__
            if kind in PLAIN_TYPES or (_may_be_immutable(kind) and _is_immutable(value) and not check_value(value)):
                continue
            if self.adapter.is_at_default(name, value):
                at_default += (name,)
            else:
                left_behind += (name,)
        for name in left_behind + at_default:
            del attributes[name]
        return left_behind, at_default

    def _compare_fields(self, made: Any, row: Mapping[str, Any]) -> tuple[dict[str, Any], Names]:
        """Return the fields that differ from the `row`, and the names of those that cannot be sent."""
        fields = {}
        unsendable: Names = ()
        for name in self.adapter.names:
            value = getattr(made, name, UNSET)
            shown = row.get(name, UNSET)
            if value is shown or same(value, shown):
                continue
            if check_value(value) is None:
                fields[name] = value
            else:
                unsendable += (name,)
        return fields, unsendable

    def write_unchanged(self, made: Any) -> dict[str, Any]:
        """Return the `__dict__` of a `ModelRow`, for an instance whose hook has changed no field. Not for pydantic.

        It is reused while the same attributes stay behind.
        """
        parts = getattr(made, "__dict__", ())
        size, kinds, written = self.last_shape
        if len(parts) == size:
            for name, kind in kinds:
                if type(getattr(made, name, None)) is not kind or name not in parts:
                    break
            else:
                return written
        attributes = other_attributes(made)
        left_behind: Names = ()
        if not PLAIN_TYPES.issuperset(map(type, attributes.values())):
            left_behind, _ = self._remove_mutable(attributes)
        header, prefix = _make_header(self.name, (), tuple(attributes), left_behind)
        if attributes:
            return {"remainder": prefix + encode_rows([tuple(attributes.values())])}
        written = {"remainder": header}
        if not layout_of(self.model)[1]:
            kinds = [(name, type(getattr(made, name))) for name in parts if name not in self.names]
            if not any(_may_be_immutable(kind) for _, kind in kinds) and (not parts or self.names.issubset(parts)):
                self.last_shape = len(parts), kinds, written
        return written

    def _select_originals(self, made: Any, left_behind: Names, changed: Mapping[str, Any]) -> dict[str, Any]:
        """The values with which a second run of the hooks gets the same attributes."""
        if all(type(getattr(made, name)).__module__ in SELF_CONTAINED for name in left_behind):
            return {}
        return {name: value for name, value in changed.items() if name in self.unconverted and not check_value(value)}

    def find_changes(self, made: Any, before: Mapping[str, Any] | None) -> dict[str, Any] | None:
        """Return `changed` for `write`, from the fields as they were `before` the hooks."""
        if before is None:
            return None
        if self.is_pydantic and same(before, made.__dict__):
            return {}
        changes = {}
        for name, value in before.items():
            current = getattr(made, name, UNSET)
            if current is not value and not same(value, current):
                changes[name] = value
        return changes


writer_of: Callable[..., RemainderWriter] = lru_cache(256)(RemainderWriter)


@lru_cache(4096)
def _make_header(*parts: Any) -> tuple[str, bytes]:
    """A `Header` as a whole remainder, and as the beginning of one with values."""
    header = write_header(*parts)
    return header, header.encode() + b"\0"


def _hides(result: Any, original: Any) -> bool:
    """Whether a hook may have redacted a field. It has not if the field was empty, or keeps its letters and digits.

    They must be equal, because a digest often contains a short secret by chance.
    """
    if type(original) is str:
        original = original.strip()
    if original is None or (type(original) in MAY_BE_EMPTY and not original):
        return False
    if type(original) is not str or type(result) is not str:
        return True
    letters = NO_LETTERS.sub("", original.casefold())
    return not letters or letters != NO_LETTERS.sub("", result.casefold())


def _report_originals(originals: Mapping[str, Any], row: Mapping[str, Any], on_original: OnOriginal) -> None:
    for name, value in originals.items():
        if on_original is not None and not same(row.get(name, UNSET), value):
            on_original(name)


def _select_sendable(values: dict[str, Any]) -> dict[str, Any]:
    if PLAIN_TYPES.issuperset(map(type, values.values())):
        return values
    return {name: value for name, value in values.items() if check_value(value) is None}


def _select_comparable(made: Any, left_behind: Names) -> dict[str, Any]:
    """The attributes by which a second run of the hooks notices that it has set other values."""
    attributes = {name: getattr(made, name) for name in left_behind}
    collections = [pair for pair in attributes.items() if type(pair[1]) in (list, dict, set)]
    return {name: value for name, value in collections if len(value) <= COMPARED_MAX and not check_value(value)}


def _can_carry(made: Any, names: Names) -> bool:
    """Whether a reader can take copies of these mutable attributes, instead of running the hooks that have set them."""
    if not _are_small([getattr(made, name) for name in names]):
        return False
    if find_shared(list_mutable_parts([getattr(made, name) for name in names])):
        return False  # such as a global table, or an index of a field's items
    values = tuple([getattr(made, name) for name in names])
    return check_value(values) is None and same(decode_rows(encode_rows([values]))[0], values)


def _are_small(values: list[Any]) -> bool:
    """Whether they have at most CARRIED_MAX parts. A large table is not read."""
    for value in values:  # which grows
        if type(value) in SCALARS:
            continue
        by_name = values_by_field(value)
        parts = value if by_name is None else by_name.values()
        if isinstance(parts, CONTAINERS):
            if len(values) + len(parts) > CARRIED_MAX:
                return False
            values += parts
    return True


@lru_cache(1024)
def _may_be_immutable(kind: Any) -> bool:
    return kind in SCALARS or issubclass(kind, (tuple, frozenset, Enum))


def _is_immutable(value: Any) -> bool:
    if isinstance(value, (tuple, frozenset)):
        return SCALARS.issuperset(map(type, value)) or all(map(_is_immutable, value))
    return _may_be_immutable(value.__class__)
