"""Finds fields that a file has, but that the rows from which its types were guessed did not have."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import pyarrow as pa

from rainband.formats import Fields
from rainband.sources import Block


def find_new_fields(block: Block, types: Mapping[str, Any]) -> Iterator[tuple[int, str]]:
    """Yield each record's index and the path of its first such field. `types` are Arrow's, by the name of the field."""
    known = Fields(list(types))
    for index, record in _objects(block, types):
        keys = list(record)
        found = {keys[place]: name for name, own in zip(types, known.places_in(keys), strict=True) for place in own}
        paths = (path for key, value in record.items() for path in _unknown(key, value, types.get(found.get(key, ""))))
        if path := next(paths, None):
            yield index, path


def _objects(block: Block, types: Mapping[str, Any]) -> Iterator[tuple[int, dict[str, Any]]]:
    records = block.records
    if isinstance(records, pa.RecordBatch):
        wider = [one.name for one in records.schema if _paths(one.type) - _paths(types.get(one.name, one.type))]
        yield from enumerate(records.select(wider).to_pylist() if wider else ())
    elif not block.columns:
        for index, record in enumerate(records):
            with suppress(ValueError, TypeError, RecursionError):  # such a record is a dead letter
                if isinstance(parsed := record if isinstance(record, dict) else json.loads(record), dict):
                    yield index, parsed


def _paths(kind: Any) -> set[str]:
    if pa.types.is_struct(kind):
        return {f"{part.name}.{path}" for part in kind for path in ("", *_paths(part.type))}
    return _paths(kind.value_type) if hasattr(kind, "value_type") else set()


def _unknown(path: str, value: Any, kind: Any) -> Iterator[str]:
    if kind is None:
        yield from [] if value is None else [path]
    elif isinstance(value, dict) and pa.types.is_struct(kind):
        for key, part in value.items():
            place = kind.get_field_index(key)
            yield from _unknown(f"{path}.{key}", part, kind[place].type if place >= 0 else None)
    elif isinstance(value, list) and hasattr(kind, "value_type"):
        for item in value:
            yield from _unknown(path, item, kind.value_type)
