"""Prepares a nested column of Arrow for its cast, which matches fields by exact name and takes numbers for times."""

from __future__ import annotations

from typing import Any

import pyarrow as pa

from rainband.formats import Fields
from rainband.formats.json.nested_keys import NestedKeys


def align_nested(column: Any, wanted: Any) -> Any:
    """Return the column with its fields spelled as in the `wanted` type.

    Raises ValueError if its values must be converted one by one.
    """
    if not pa.types.is_nested(wanted) or column.type == wanted:
        return column
    aligned = _align_type(column.type, wanted)
    if aligned == column.type:
        return column
    return pa.chunked_array([chunk.view(aligned) for chunk in column.chunks], aligned)


def _align_type(given: Any, wanted: Any) -> Any:
    if pa.types.is_struct(given) and pa.types.is_struct(wanted):
        return _align_struct(given, wanted)
    if pa.types.is_map(given) and pa.types.is_map(wanted):
        key = _align_field(given.key_field, wanted.key_type)
        return pa.map_(key, _align_field(given.item_field, wanted.item_type), given.keys_sorted)
    if hasattr(given, "value_field") and hasattr(wanted, "value_field"):
        item = _align_field(given.value_field, wanted.value_type)
        if item == given.value_field:
            return given
        return pa.large_list(item) if pa.types.is_large_list(given) else pa.list_(item)
    if pa.types.is_temporal(wanted) and pa.types.is_integer(given):
        raise ValueError("Arrow would guess the unit")
    return given


def _align_field(field: Any, wanted: Any) -> Any:
    return field.with_type(_align_type(field.type, wanted))


def _align_struct(given: Any, wanted: Any) -> Any:
    spellings = NestedKeys(Fields(wanted.names, optional=True)).find_spellings(tuple(given.names))
    names = {spelling: name for name, variants in spellings.items() for spelling in variants}
    if not len(names) == len(spellings) == sum(map(len, spellings.values())):
        raise ValueError("a field has several spellings, or a spelling several fields")
    fields = [field.with_name(names.get(field.name, field.name)) for field in given]
    types = {field.name: field.type for field in wanted}
    return pa.struct([_align_field(field, types[field.name]) if field.name in types else field for field in fields])
