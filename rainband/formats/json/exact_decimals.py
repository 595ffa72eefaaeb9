"""Gives `Decimal` fields at any depth the digits that their JSON numbers have lost as floats."""

from __future__ import annotations

from contextlib import suppress
from decimal import Decimal
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from rainband import UsageError
from rainband.formats.fields import Fields, plain_name
from rainband.formats.models.whole_records import alias_paths, has_early_validator
from rainband.models import family_of

Places = list[Any]
"""Where a value may have Decimals. A bool stands for the value itself, and says whether a validator expects a float
there. A dict has the places of its parts: by plain name, by position, or under None for all items."""


def find_in_type(kind: Any, is_raw: bool, seen: dict[Any, Any]) -> Places:
    """Return the places in a type. `is_raw`: a validator gets the value. `seen` has those of each model."""
    origin, arguments = get_origin(kind), get_args(kind)
    if kind is Decimal:
        return [is_raw]
    if origin is Annotated:
        return find_in_type(arguments[0], is_raw or has_early_validator(arguments), seen)
    if origin in (Union, UnionType):
        return [place for option in arguments for place in find_in_type(option, is_raw or float in arguments, seen)]
    if family_of(kind):
        if (kind, is_raw) not in seen:
            parts = seen[kind, is_raw] = {}  # the model may contain itself
            with suppress(UsageError):
                fields = Fields(of=kind)
                parts.update(find_in_fields(fields, is_raw or fields.record_use.has_before_validator, seen))
            seen[kind, is_raw] = parts or None
        return [] if seen[kind, is_raw] is None else [seen[kind, is_raw]]
    items = [find_in_type(item, is_raw, seen) for item in arguments if item is not ...]
    if not any(items):
        return []
    return [dict(enumerate(items)) if origin is tuple and len(items) > 1 else {None: items[-1]}]


def find_in_fields(fields: Fields, is_raw: bool, seen: dict[Any, Any]) -> dict[Any, Places]:
    """Return the places in a record, by key."""
    parts: dict[Any, Places] = {}
    declared = getattr(fields.model, "model_fields", {})
    for position, field in enumerate(fields.read):
        if inner := find_in_type(field.type, is_raw or fields.is_parsed_by_model(field.name), seen):
            paths = alias_paths(declared[field.name]) if field.name in declared else []
            for path in paths or [[key] for key in {position, plain_name(field.key), plain_name(field.name)}]:
                first, *rest = [plain_name(key) if isinstance(key, str) else key for key in path]
                places = inner
                for key in reversed(rest):
                    places = [{key: places}]
                parts.setdefault(first, []).extend(places)
    return parts


def restore_digits(places: Places, value: Any, exact: Any) -> Any:
    """Return `value` with the numbers that `exact`, the same JSON parsed with Decimals, has in these `places`."""
    for place in places:
        if type(place) is bool:
            if type(value) is float and not (place and Decimal(repr(value)) == exact):
                return exact
        elif type(value) in (list, dict):
            for key in value if type(value) is dict else range(len(value)):
                if inner := place.get(None) or place.get(plain_name(key) if type(key) is str else key):
                    value[key] = restore_digits(inner, value[key], exact[key])
    return value
