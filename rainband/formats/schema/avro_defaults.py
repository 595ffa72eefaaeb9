"""Gives the defaults of a reader's Avro schema the types of written values. fastavro would insert their JSON."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from rainband.formats.schema.avro_schema import fastavro

JSON_TYPES: dict[str, type | tuple[type, ...]] = {
    "null": type(None),
    "boolean": bool,
    "int": int,
    "long": int,
    "float": (int, float, str),
    "double": (int, float, str),
    "array": list,
    "map": dict,
    "record": dict,
}


def parse_reader_schema(schema: Any) -> Any:
    """Return the parsed form of `schema`, for reading only."""
    named: dict[str, Any] = {}
    parsed = fastavro().parse_schema(schema, named)
    fields = [field for record in named.values() for field in record.get("fields", ()) if "default" in field]
    # The default of a record may use those of its fields, which must still be JSON then.
    decoded = [_decode_default(field["default"], field["type"], named) for field in fields]
    for field, default in zip(fields, decoded, strict=True):
        field["default"] = default
    return parsed


def _decode_default(default: Any, schema: Any, named: Mapping[str, Any]) -> Any:
    """Return the value of a default. One that its type cannot hold, such as "" for a UUID, stays as it is."""
    for branch in schema if isinstance(schema, list) else [schema]:
        resolved = named.get(branch, {"type": branch}) if isinstance(branch, str) else branch
        if isinstance(default, JSON_TYPES.get(resolved["type"], str)):
            with suppress(ArithmeticError, KeyError, ValueError):
                value = _decode_plain(default, resolved, named)
                convert = fastavro().read.LOGICAL_READERS.get(f"{resolved['type']}-{resolved.get('logicalType')}")
                return value if convert is None else convert(value, resolved, resolved)
    return default


def _decode_plain(default: Any, schema: Any, named: Mapping[str, Any]) -> Any:
    match schema["type"]:
        case "bytes" | "fixed":
            return default.encode("latin-1")  # each character stands for a byte
        case "float" | "double":
            return float(default)
        case "array":
            return [_decode_default(item, schema["items"], named) for item in default]
        case "map":
            return {key: _decode_default(item, schema["values"], named) for key, item in default.items()}
        case "record":
            fields = schema["fields"]
            given = {field["name"]: field["default"] for field in fields if "default" in field} | default
            return {field["name"]: _decode_default(given[field["name"]], field["type"], named) for field in fields}
    return default
