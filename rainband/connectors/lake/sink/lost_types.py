"""Finds the new columns that would not get the types which their values had in another table.

A spout emits a map as a list of pairs, so only a declared type makes it a map again. A UUID becomes text by default.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any
from uuid import UUID

import pyarrow as arrow

from rainband.connectors.lake.sink.table import LakeTable
from rainband.formats.fields import Fields
from rainband.formats.plain import Columns
from rainband.formats.script_types import script_types_of

MAP_FIX = "To keep the maps, create the table with of=, and a type such as dict[str, str]"
UUID_FIX = "To keep the type, create the table with of=, and the type Annotated[UUID, pyarrow.uuid()]"
SQL_UUID_FIX = "To keep the type, create the table before the query runs"


def describe_lost_types(fields: Sequence[Any], columns: Columns, of: type | None, table: LakeTable) -> Iterator[str]:
    """Yield a notice for each type that the new Arrow `fields` lack, although their values in `columns` have it."""
    declared = Fields(of=of).types
    script_types = script_types_of(of)
    maps = []
    uuids = []
    for field in fields:
        parts = list(_walk(columns.get(field.name, [])))
        if field.name not in declared and any(map(_is_map, parts)):
            maps.append(field.name)
        has_uuids = "UUID" in script_types.get(field.name, "") or any(isinstance(part, UUID) for part in parts)
        if has_uuids and arrow.uuid() in table.types and str(arrow.uuid()) not in str(field.type):
            uuids.append(field.name)
    if maps:
        yield f"'{table.name}' stores the maps in {_list_names(maps)} as lists of pairs, or as JSON text. {MAP_FIX}"
    if uuids:
        fix = SQL_UUID_FIX if script_types else UUID_FIX
        yield f"'{table.name}' stores the UUIDs in {_list_names(uuids)} as text. {fix}"


def _walk(values: Any) -> Iterator[Any]:
    """Yield these values, and all that are inside them."""
    pending = list(values)
    while pending:
        value = pending.pop()
        yield value
        if isinstance(value, dict):
            pending += [*value.keys(), *value.values()]
        elif isinstance(value, list | tuple):
            pending += value


def _is_map(value: Any) -> bool:
    """A spout emits the items of a list as lists, and only those of a map as tuples."""
    return type(value) is list and bool(value) and all(type(pair) is tuple and len(pair) == 2 for pair in value)


def _list_names(names: Sequence[str]) -> str:
    return ", ".join(map(repr, names))
