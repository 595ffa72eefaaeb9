"""Follows the shape of rows: chooses the types of new columns, adds fields to structs, and matches renamed ones.

An *empty* value is None, or a list or dict of only empty values. It shows no type, so it creates no column or field.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import date
from itertools import chain
from typing import Any

import pyarrow as arrow
from msgspec import UNSET

from rainband.connectors.lake.sink.table import FIELDS_MAX, LakeTable, is_field_name, storable
from rainband.formats.arrow.columns import find_map_entries
from rainband.formats.plain import Columns, moment_of, plain
from rainband.formats.script_types import in_utc
from rainband.sinks.arrow_tables import schema_of_columns

FIELD_ID = b"PARQUET:field_id"
DEPTH_MAX = 20  # of a new field's type. Deeper values are stored as JSON text


def chosen_types(columns: Columns, of: type | None, key: Collection[str], table: LakeTable) -> dict[str, Any]:
    """The types for new columns, with None for one that has only empty values and no stated type."""
    samples = {name: values if name in key else _sample(values) for name, values in columns.items()}
    types: dict[str, Any] = {}
    for field in schema_of_columns(samples, of):
        if arrow.types.is_null(field.type):
            types[field.name] = None
        elif field.name in key and arrow.types.is_nested(field.type):
            types[field.name] = arrow.string()
        else:
            types[field.name] = storable(field.type, table.types)
    return types


def new_fields(known: Sequence[Any], types: Mapping[str, Any], table: LakeTable) -> list[Any]:
    """The fields for those `types` that can be added beside the `known` fields. If two names clash, the first wins.

    A nested type that the table cannot have becomes JSON text.
    """
    taken = {field.name.lower() for field in known}  # Spark refuses a table with names that differ only in case
    wanted = []
    for name, kind in types.items():
        if kind is not None and name.lower() not in taken:
            taken.add(name.lower())
            wanted.append(arrow.field(name, kind if _depth(kind) <= DEPTH_MAX else arrow.string()))
    if not wanted or table.takes_names([*known, *wanted]):
        return wanted
    added: list[Any] = []
    for field in wanted:
        for choice in field, field.with_type(arrow.string()):
            if table.takes_names([*known, *added, choice]):
                added.append(choice)
                break
    return added


def case_clash(name: str, columns: Iterable[str]) -> str:
    """Why a new field cannot join these columns, if one of them differs from it only in case. Otherwise ''."""
    for other in columns:
        if other.lower() == name.lower():
            problem = f"the table cannot have both '{other}' and '{name}', which differ only in case"
            return f"{problem}. Emit the field as '{other}', or give it another name"
    return ""


def _simple(value: Any) -> Any:
    with suppress(TypeError, ValueError):  # such a value is refused later
        return plain(value)
    return value


def is_empty(value: Any) -> bool:
    value = _simple(value)
    if type(value) is dict:
        return all(map(is_empty, value.values()))
    return all(map(is_empty, value)) if type(value) is list else value is None


def _sample(values: list[Any]) -> list[Any]:
    """Copies of the values, in a form from which their type can be inferred."""
    copies = list(map(_typed_parts, values))
    _align_keys(copies)
    return copies


def _align_keys(values: list[Any]) -> None:
    """Give records with optional fields the same keys, in place, so that they become one struct.

    Dicts count as records if most of them share a key. In others the keys are data, so they are left for JSON text.
    """
    if items := [item for value in values if type(value) is list for item in value]:
        _align_keys(items)
    dicts = [value for value in values if type(value) is dict]
    counts = Counter(chain.from_iterable(dicts))
    most_share_a_key = 2 * max(counts.values(), default=0) > len(dicts)
    if not most_share_a_key or len(counts) > FIELDS_MAX:
        return
    for name in counts:
        parts = [each.pop(name, None) for each in dicts]
        if any(part is not None for part in parts):
            _align_keys(parts)
            for each, part in zip(dicts, parts, strict=True):
                each[name] = part


def _typed_parts(value: Any) -> Any:
    if is_empty(value):
        return None
    simple = _simple(value)
    if type(simple) is dict:
        return {name: _typed_parts(part) for name, part in simple.items()}
    return list(map(_typed_parts, simple)) if type(simple) is list else value


def _all_of(kind: type, values: Iterable[Any]) -> list[Any]:
    simple = [value if type(value) is kind else _simple(value) for value in values if value is not None]
    return [value for value in simple if type(value) is kind]


def _parts_of(values: list[Any]) -> Columns:
    """The values of each key of the dicts among these values."""
    parts: Columns = {}
    for value in _all_of(dict, values):
        for name, part in value.items():
            parts.setdefault(name, []).append(part)
    return parts


def _has_items(kind: Any) -> bool:
    return bool(arrow.types.is_list(kind) or arrow.types.is_large_list(kind) or arrow.types.is_map(kind))


def _item_field(kind: Any) -> Any:
    return kind.item_field if arrow.types.is_map(kind) else kind.value_field


def _items_of(values: list[Any], kind: Any) -> list[Any]:
    if arrow.types.is_map(kind):
        return [item for value in values for _, item in find_map_entries(_simple(value)) or ()]
    return list(chain.from_iterable(_all_of(list, values)))


def _with_item(kind: Any, item: Any) -> Any:
    field = _item_field(kind).with_type(item)
    if arrow.types.is_map(kind):
        return arrow.map_(kind.key_field, field)
    return arrow.large_list(field) if arrow.types.is_large_list(kind) else arrow.list_(field)


def _has_struct(kind: Any) -> bool:
    return _has_struct(_item_field(kind).type) if _has_items(kind) else bool(arrow.types.is_struct(kind))


def _depth(kind: Any) -> int:
    return 1 + max([_depth(kind.field(at).type) for at in range(kind.num_fields)], default=0)


def has_unknown_keys(values: list[Any], kind: Any) -> bool:
    """Whether a dict in these values has a key that its struct lacks."""
    if not _has_struct(kind):
        return False
    if _has_items(kind):
        return has_unknown_keys(_items_of(values, kind), _item_field(kind).type)
    dicts = _all_of(dict, values)
    if not set().union(*dicts) <= set(kind.names):
        return True
    nested = [field for field in kind if _has_struct(field.type)]
    return any(has_unknown_keys([value.get(field.name) for value in dicts], field.type) for field in nested)


def grown(kind: Any, values: list[Any], stated: Any, table: LakeTable) -> Any:
    """The type with a field for each new key in these values. `stated` is the type that a model gives them, or None."""
    if not _has_struct(kind) or (arrow.types.is_map(kind) and not table.grows_in_maps):
        return kind
    if _has_items(kind):
        stated_item = _item_field(stated).type if stated is not None and _has_items(stated) else None
        return _with_item(kind, grown(_item_field(kind).type, _items_of(values, kind), stated_item, table))
    is_stated = stated is not None and arrow.types.is_struct(stated)
    stated_types = {field.name: field.type for field in stated} if is_stated else {}
    parts = _parts_of(values)
    fields = [
        each.with_type(grown(each.type, parts.get(each.name, []), stated_types.get(each.name), table)) for each in kind
    ]
    known, types = set(kind.names), dict[str, Any]()
    for name, own in parts.items():
        if len(fields) + len(types) >= FIELDS_MAX or not is_field_name(name) or name in known:
            continue
        new = stated_types[name] if name in stated_types else chosen_types({name: own}, None, (), table)[name]
        if new is not None:
            types[name] = new
    return arrow.struct(fields + new_fields(fields, types, table))


def trimmed(value: Any, kind: Any, on_loss: Callable[[], None]) -> Any:
    """Without the empty values for which `kind` has no place. `kind` is None if their column does not exist yet.

    They are read back as null, so `on_loss` is called for each that is a list or a dict.
    """
    if value is None or value is UNSET:
        return value
    if kind is None:
        if not is_empty(value):
            return value
        on_loss()
        return None
    simple = _simple(value) if _has_struct(kind) else None
    if type(simple) is dict and arrow.types.is_struct(kind):
        types = {field.name: field.type for field in kind}
        parts = {name: trimmed(part, types.get(name), on_loss) for name, part in simple.items()}
        return {name: part for name, part in parts.items() if name in types or part is not None}
    if arrow.types.is_map(kind):
        entries = find_map_entries(simple)
        return value if entries is None else [(name, trimmed(item, kind.item_type, on_loss)) for name, item in entries]
    if type(simple) is list and _has_items(kind):
        return [trimmed(item, _item_field(kind).type, on_loss) for item in simple]
    return value


def with_zones(values: list[Any], kind: Any) -> list[Any]:
    """Give the zone UTC to the times and dates without one, wherever `kind` has a timestamp with a zone."""
    return [_with_zone(value, kind) for value in values] if "tz=" in str(kind) else values


def _with_zone(value: Any, kind: Any) -> Any:
    if isinstance(value, date) and getattr(kind, "tz", None):
        return in_utc(moment_of(value))
    if isinstance(value, dict) and arrow.types.is_struct(kind):
        return value | {field.name: _with_zone(value[field.name], field.type) for field in kind if field.name in value}
    if arrow.types.is_map(kind) and (entries := find_map_entries(value)) is not None:
        return [(_with_zone(key, kind.key_type), _with_zone(item, kind.item_type)) for key, item in entries]
    if isinstance(value, list | tuple) and _has_items(kind):
        return [_with_zone(item, _item_field(kind).type) for item in value]
    return value


# Iceberg knows a column or a field by its id, and lets users rename it.


def id_of(field: Any) -> int | None:
    found = (field.metadata or {}).get(FIELD_ID)
    return None if found is None else int(found)


def names_by_id(fields: Iterable[Any]) -> dict[int, str]:
    """Of these fields and all inside them."""
    names = {}
    for field in fields:
        if (number := id_of(field)) is not None:
            names[number] = field.name
        names |= names_by_id([field.type.field(at) for at in range(field.type.num_fields)])
    return names


def renamed(field: Any, name_of: Callable[[Any], str]) -> Any:
    """The field with the names that `name_of` gives to it and to the fields of its structs."""
    return field.with_name(name_of(field)).with_type(_renamed_type(field.type, name_of))


def _renamed_type(kind: Any, name_of: Callable[[Any], str]) -> Any:
    if _has_items(kind):
        return _with_item(kind, _renamed_type(_item_field(kind).type, name_of))
    return arrow.struct([renamed(field, name_of) for field in kind]) if arrow.types.is_struct(kind) else kind


def as_spelled(fields: Sequence[Any], parts: Columns, former: Mapping[int, Sequence[str]]) -> list[Any]:
    """The fields under the names that rows use for them. Rows may still use one of a field's `former` names."""
    unknown = parts.keys() - {field.name for field in fields}
    spelled = []
    for field in fields:
        name = field.name
        if name not in parts:
            name = next((old for old in former.get(id_of(field) or 0, ()) if old in unknown), name)
            unknown.discard(name)
        spelled.append(field.with_name(name).with_type(_spelled_type(field.type, parts.get(name, []), former)))
    return spelled


def _spelled_type(kind: Any, values: list[Any], former: Mapping[int, Sequence[str]]) -> Any:
    if not _has_struct(kind) or former.keys().isdisjoint(names_by_id([arrow.field("", kind)])):
        return kind
    if _has_items(kind):
        return _with_item(kind, _spelled_type(_item_field(kind).type, _items_of(values, kind), former))
    return arrow.struct(as_spelled(list(kind), _parts_of(values), former))
