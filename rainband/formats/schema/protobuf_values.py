"""Converts between Protobuf messages and plain values.

Unlike protobuf's own conversion to JSON, it keeps bytes, times and 64-bit numbers as they are.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import cache
from importlib import import_module
from typing import Any, NamedTuple

from rainband.formats.schema.exactness import check_kept, deeply_plain, nearest_single

STRUCT, LIST, VALUE = "google.protobuf.Struct", "google.protobuf.ListValue", "google.protobuf.Value"
WRAPPERS = "google/protobuf/wrappers.proto"


class Field(NamedTuple):
    """What writing needs to know of a field. Asking its descriptor for each row would be slow."""

    descriptor: Any
    oneof: Any
    is_converted: bool
    holds_messages: bool


def of_protobuf(value: Any) -> Any:
    """A message, or the value of one of its fields, as plain values."""
    if isinstance(value, str | bytes | int | float):
        return value
    if not hasattr(value, "ListFields"):
        if isinstance(value, Mapping):
            return {key: of_protobuf(item) for key, item in value.items()}
        return [of_protobuf(item) for item in value]
    if hasattr(value, "ToDatetime"):
        return value.ToDatetime(UTC)
    if hasattr(value, "ToTimedelta"):
        return value.ToTimedelta()
    type_name = value.DESCRIPTOR.full_name
    if type_name in (STRUCT, LIST):
        return of_protobuf(value.fields if type_name == STRUCT else value.values)
    if type_name == VALUE:
        kind = value.WhichOneof("kind")
        return None if kind in (None, "null_value") else of_protobuf(getattr(value, kind))
    return {
        field.name: None
        if field.has_presence and not value.HasField(field.name)
        else of_protobuf(getattr(value, field.name))
        for field in value.DESCRIPTOR.fields
    }


def to_protobuf(kind: Any, record: dict[str, Any], optional: Collection[str] = ()) -> Any:
    """A message of the class `kind`, which may lack the `optional` fields. Raises ValueError or TypeError."""
    if optional and kind.DESCRIPTOR.full_name != STRUCT:
        known = kind.DESCRIPTOR.fields_by_name
        record = {name: value for name, value in record.items() if name in known or name not in optional}
    message = _message(kind, deeply_plain(record), "")
    if not message.IsInitialized():  # serializing it would raise an error that is not about values
        raise ValueError(f"field '{message.FindInitializationErrors()[0]}' is required, but has no value")
    return message


def _message(kind: Any, value: Any, name: str) -> Any:
    descriptor = kind.DESCRIPTOR
    type_name = descriptor.full_name
    if isinstance(value, dict) and type_name != STRUCT and (type_name != VALUE or _names_fields(value, descriptor)):
        return _of_fields(kind, value)
    message = kind()
    if (type_name == STRUCT and isinstance(value, dict)) or (type_name == LIST and isinstance(value, list)):
        try:
            (message.update if type_name == STRUCT else message.extend)(value)
        except TypeError, ValueError:  # protobuf says only "Unexpected type"
            raise ValueError(f"field '{name}': a {type_name} holds only JSON values, unlike {value!r:.80}") from None
    elif type_name == VALUE:
        holder = _class_of(descriptor.fields_by_name["list_value"].message_type)
        return _message(holder, [value], name).values[0]
    elif descriptor.file.name == WRAPPERS and value is not None:
        return _of_fields(kind, {"value": value})
    elif isinstance(value, datetime) and hasattr(message, "FromDatetime"):
        message.FromDatetime(value)
    elif isinstance(value, timedelta) and hasattr(message, "FromTimedelta"):
        message.FromTimedelta(value)
    else:
        raise TypeError(f"field '{name}': {value!r:.80} is not a {type_name}")
    check_kept(value, of_protobuf(message), name)
    return message


def _names_fields(value: dict[str, Any], descriptor: Any) -> bool:
    """Whether it spells out the message, as {"string_value": "tea"} does."""
    return bool(value) and all(key in descriptor.fields_by_name for key in value)


def _of_fields(kind: Any, record: dict[str, Any]) -> Any:
    fields, arguments = _fields_of(kind), {}
    for name, value in record.items():
        if (field := fields.get(name)) is None:
            raise ValueError(f"field '{name}' is not in the schema")
        if value is not None:
            arguments[name] = _argument(field.descriptor, value) if field.is_converted else value
    message = kind(**arguments)
    for name, value in arguments.items():
        if (oneof := fields[name].oneof) and record[name] and not message.HasField(name):
            raise ValueError(f"field '{name}' would be lost, because another field of the oneof '{oneof.name}' is set")
        if not fields[name].holds_messages and (kept := getattr(message, name)) != value:  # messages are checked
            check_kept(value, of_protobuf(kept), name)
    return message


@cache
def _fields_of(kind: Any) -> dict[str, Field]:
    fields = {}
    for field in kind.DESCRIPTOR.fields:
        is_converted = field.message_type is not None or field.type == field.TYPE_FLOAT
        fields[field.name] = Field(field, field.containing_oneof, is_converted, _holds_messages(field))
    return fields


def _holds_messages(field: Any) -> bool:
    kind = field.message_type
    if kind is not None and kind.GetOptions().map_entry:
        kind = kind.fields_by_name["value"].message_type
    return kind is not None


def _argument(field: Any, value: Any) -> Any:
    entry = field.message_type
    if entry is not None and isinstance(value, dict) and entry.GetOptions().map_entry:
        return {key: _item(entry.fields_by_name["value"], item, field.name) for key, item in value.items()}
    if isinstance(value, list) and not field.has_presence:
        return [_item(field, item, field.name) for item in value]
    return _item(field, value, field.name)


def _item(field: Any, value: Any, name: str) -> Any:
    if field.message_type is not None:
        return _message(_class_of(field.message_type), value, name)
    if field.type == field.TYPE_FLOAT and type(value) in (float, int, Decimal):
        return nearest_single(value, name)
    return value


@cache
def _class_of(descriptor: Any) -> Any:
    return import_module("google.protobuf.message_factory").GetMessageClass(descriptor)
