"""Chooses the types of a table's columns. Unlike those of a file, they must also hold the values that come later."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import Annotated, Any, get_args, get_origin

import pyarrow as arrow

from rainband.formats.arrow.columns import CHOICES, DECIMALS, array_of
from rainband.formats.fields import Fields, without_none
from rainband.formats.plain import plain_type
from rainband.models import FROZEN_DICTS, family_of

SAMPLE_VALUES = 100


def lasting_type(annotation: Any, values: list[Any], guessed: Any) -> Any:
    """The type that the annotation states, or else the one that was `guessed` from the values."""
    if plain_type(annotation) in CHOICES:  # the guess has followed Python's type
        return guessed if (noted := _noted(annotation)) is None else noted
    # The values show whether times have a zone, and whether they come in another form, as SQL's intervals do.
    sample = [value for value in values if value is not None][:SAMPLE_VALUES]
    stated = [kind for zone in ("UTC", None) if (kind := _stated(annotation, zone, ())) is not None]
    counts = {kind: sum([_fits(value, kind) for value in sample]) for kind in stated}
    if counts and (not sample or any(counts.values())):
        return max(counts, key=counts.__getitem__)
    return _with_room(guessed)


def _noted(annotation: Any) -> Any:
    for note in get_args(without_none(annotation)[0]):
        if isinstance(note, arrow.DataType | arrow.Field):
            return getattr(note, "type", note)
    return None


def _stated(annotation: Any, zone: str | None, outer: tuple[type, ...]) -> Any:
    """None if the annotation leaves it open. `outer` are the models around it, which may contain themselves."""
    if (noted := _noted(annotation)) is not None:
        return noted
    annotation, _ = without_none(annotation)
    origin, own = get_origin(annotation), plain_type(annotation)
    if origin is Annotated:
        return _stated(get_args(annotation)[0], zone, outer)
    if own in CHOICES:
        return arrow.timestamp("us", zone) if own is datetime else CHOICES[own][0]
    parts = [_stated(each, zone, outer) for each in get_args(annotation) if each is not ...]
    if own is dict or origin is Mapping:
        is_map = origin in (dict, Mapping, *FROZEN_DICTS) and parts and None not in parts
        return arrow.map_(*parts) if is_map else arrow.string()
    if own is list:
        return arrow.list_(parts[0]) if len(set(parts)) == 1 and None not in parts else None
    if not family_of(annotation) or annotation in outer:
        return None
    fields = {name: _stated(each, zone, (*outer, annotation)) for name, each in Fields(of=annotation).types.items()}
    return arrow.struct(fields) if fields and None not in fields.values() else None


def _fits(value: object, kind: Any) -> bool:
    with suppress(ValueError):
        array_of([value], arrow.field("", kind))
        return True
    return False


def _with_room(kind: Any) -> Any:
    """Inside lists and dicts, Arrow gives a decimal only as many digits as it has seen."""
    if arrow.types.is_struct(kind):
        return arrow.struct({field.name: _with_room(field.type) for field in kind})
    if arrow.types.is_list(kind):
        return arrow.list_(_with_room(kind.value_type))
    for wide in DECIMALS if arrow.types.is_decimal(kind) else ():
        if kind.scale <= wide.scale and kind.precision - kind.scale <= wide.precision - wide.scale:
            return wide
    return kind
