"""Applies the JSON of `rainband state --set` to a stored value, as a merge patch (RFC 7396) that keeps types.

An object changes only the fields or entries that it names, at every depth, and null removes an entry of a dict.
Anything else replaces the stored value. It gets the type that its field declares, or else that of the stored value.
"""

from __future__ import annotations

import copy
from collections import deque
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from types import NoneType
from typing import Any, Union, get_args, get_origin

import msgspec

from rainband.core.hints import read_field_types, remove_notes
from rainband.models import NAMED_TUPLE, PYDANTIC, TYPED_DICT, family_of, field_names, set_fields, values_by_field

JSON_SCALARS = (str, int, float, bool, NoneType)


class PatchError(ValueError):
    """A patch does not fit the stored value. `path` has the fields and entries that lead to the problem."""

    def __init__(self, problem: str, path: tuple[object, ...] = ()) -> None:
        super().__init__(f"at {'.'.join(map(str, path)):.200}: {problem}" if path else problem)
        self.problem = problem
        self.path = path


def apply_patch(stored: object, patch: object) -> object:
    """Return a patched copy of a stored value. Raises PatchError."""
    try:
        return _patch(stored, patch, type(stored) if type(stored) in JSON_SCALARS else Any)
    except RecursionError:
        raise PatchError("the value is nested too deeply") from None


def _patch(stored: Any, patch: object, declared: Any) -> object:
    if isinstance(patch, dict) and isinstance(stored, dict):
        return _patch_dict(stored, patch, _without_none(declared))
    if isinstance(patch, dict) and family_of(type(stored)):
        return _patch_instance(stored, patch)
    kind = declared if _is_complete(declared) else _infer_checked_type(stored, _allows_none(declared))
    value = _convert(patch, kind)
    _check_fields(value, patch, needs_all=stored is not None)
    return deque(value, stored.maxlen) if type(stored) is deque and value is not None else value


def _patch_instance(stored: Any, patch: dict[str, object]) -> object:
    """No hook of the class runs, because it might change the other fields."""
    kind = type(stored)
    extras = getattr(stored, "__pydantic_extra__", None) or {}
    _refuse_unknown(kind, patch, [*field_names(kind), *extras])
    declared = _read_field_types(kind)
    changes = {}
    for name, value in patch.items():
        with _inside(name):
            changes[name] = _patch(getattr(stored, name, None), value, declared.get(name, Any))
    if family_of(kind) == NAMED_TUPLE:
        return stored._replace(**changes)
    if family_of(kind) == PYDANTIC:
        return stored.model_copy(update=changes)
    return set_fields(copy.copy(stored), changes)


def _patch_dict(stored: dict[Any, Any], patch: dict[str, object], declared: Any) -> dict[Any, Any]:
    fields = _read_field_types(declared) if family_of(declared) == TYPED_DICT else None
    if fields:
        _refuse_unknown(declared, patch, fields)
    key_type, value_type = get_args(declared) if len(get_args(declared)) == 2 else (Any, Any)
    if key_type is Any:
        key_type = _infer_common_type(stored)
    patched = copy.copy(stored)
    for name, value in patch.items():
        with _inside(name):
            key = name if name in stored else _convert(name, key_type, strict=False)
            kind = fields[name] if fields else value_type
            if value is None and not _allows_none(kind) and not fields:
                patched.pop(key, None)
            elif key in stored:
                patched[key] = _patch(stored[key], value, kind)
            else:
                patched[key] = _patch(None, value, kind if _is_complete(kind) else _infer_entry_type(stored))
    return patched


# Types


def _read_field_types(kind: Any) -> dict[str, Any]:
    """Return the declared types of a model's fields, or none if they cannot be evaluated."""
    try:
        hints = read_field_types(kind, field_names(kind))
    except Exception:  # users' annotations may raise anything
        return {}
    return {name: remove_notes(hint) for name, hint in hints.items()} if family_of(kind) == TYPED_DICT else hints


def _allows_none(kind: Any) -> bool:
    return get_origin(kind) is Union and NoneType in get_args(kind)


def _without_none(kind: Any) -> Any:
    return Union[*[member for member in get_args(kind) if member is not NoneType]] if _allows_none(kind) else kind


def _is_complete(kind: Any) -> bool:
    """Whether a declared type says what all parts of its values are."""
    is_open = kind in (Any, object, list, tuple, set, frozenset, dict) or (get_origin(kind) or kind) is deque
    return not is_open and all(map(_is_complete, get_args(kind)))


def _infer_checked_type(stored: object, allows_none: bool) -> Any:
    """Return the type of a stored value, which must itself survive the conversion to JSON and back."""
    kind = _infer_type(stored)
    try:
        restored = _convert(msgspec.json.decode(msgspec.json.encode(stored, enc_hook=_encode_other)), kind)
        survives = repr(restored) == repr(stored) or restored == (list(stored) if type(stored) is deque else stored)
    except TypeError, ValueError:
        survives = False
    if not survives and type(stored) is not float:  # JSON has no NaN
        raise PatchError("JSON cannot express the type of its stored value")
    return kind | None if allows_none else kind


def _infer_type(stored: Any) -> Any:
    kind: Any = type(stored)
    if kind in (list, set, frozenset, deque):
        container: Any = list if kind is deque else kind
        return container[_infer_common_type(stored)]
    if kind is tuple:
        is_uniform = len(set(map(type, stored))) <= 1
        return tuple.__class_getitem__(
            (_infer_common_type(stored), ...) if is_uniform else (*map(_infer_type, stored),)
        )
    if kind is dict:
        return dict.__class_getitem__((_infer_common_type(stored), _infer_entry_type(stored)))
    if kind is int:
        return int | float  # a total often starts at 0
    return Any if stored is None else kind


def _infer_common_type(values: Collection[object]) -> Any:
    """Return the type that all values have, or Any. Empty containers and None say nothing."""
    kinds = {_infer_type(value) for value in values if not (value is None or _is_empty(value))}
    if len(kinds) != 1:
        return Any
    return kinds.pop() | None if any(value is None for value in values) else kinds.pop()


def _infer_entry_type(stored: Mapping[object, object]) -> Any:
    """Return the type for a new entry of a dict. JSON's own types say nothing, because the dict may be a record."""
    values = stored.values()
    return Any if all(type(value) in JSON_SCALARS for value in values) else _infer_common_type(values)


def _is_empty(value: object) -> bool:
    return type(value) in (list, set, frozenset, dict, tuple) and not value


# New values


def _convert(value: object, kind: Any, strict: bool = True) -> Any:
    try:
        return msgspec.convert(value, kind, strict=strict, dec_hook=_decode_other)
    except Exception as error:  # users' classes may raise anything
        raise PatchError(str(error)) from None


def _decode_other(kind: Any, value: object) -> object:
    if family_of(kind) != PYDANTIC:
        raise TypeError(f"JSON cannot express a {kind.__name__}")
    return kind.model_validate(value, by_name=True)


def _encode_other(value: Any) -> object:
    if type(value) is deque:
        return list(value)
    if family_of(type(value)) != PYDANTIC:
        raise TypeError
    return value.model_dump(mode="json")


def _check_fields(value: Any, given: object, needs_all: bool) -> None:
    """Refuse the fields in the `given` JSON that its converted `value` has dropped.

    With `needs_all`, also refuse missing fields: the value replaces a stored one, and defaults would reset them.
    """
    parts: list[tuple[object, object, object]] = []
    if family_of(type(value)) and isinstance(given, dict | list):
        fields = values_by_field(value) or {}
        if isinstance(given, list):
            named = dict(zip(fields, given, strict=False))
        else:
            names = dict(zip(getattr(value, "__struct_encode_fields__", fields), fields, strict=True))
            _refuse_unknown(type(value), given, names)
            named = {names[name]: part for name, part in given.items()}
        if needs_all and (missing := [name for name in fields if name not in named]):
            raise PatchError(f"a list is replaced whole, so {type(value).__name__} also needs the field {missing[0]!r}")
        parts = [(name, fields[name], part) for name, part in named.items()]
    elif isinstance(value, dict) and isinstance(given, dict):
        if len(value) < len(given):  # a TypedDict
            raise PatchError(f"there is no field {min(given.keys() - value.keys())!r:.80}")
        is_named = value.keys() == given.keys()
        parts = list(zip(given, map(value.get, given) if is_named else value.values(), given.values(), strict=False))
    elif isinstance(value, list | tuple) and isinstance(given, list):
        parts = list(zip(range(len(given)), value, given, strict=False))
    for place, part, given_part in parts:
        with _inside(place):
            _check_fields(part, given_part, needs_all)


def _refuse_unknown(kind: Any, given: Collection[str], fields: Collection[str]) -> None:
    if unknown := [name for name in given if name not in fields]:
        raise PatchError(f"{kind.__name__} has no field {unknown[0]!r:.80}, but only {', '.join(fields)}")


@contextmanager
def _inside(place: object) -> Iterator[None]:
    try:
        yield
    except PatchError as error:
        raise PatchError(error.problem, (place, *error.path)) from None
