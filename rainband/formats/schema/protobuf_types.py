"""Checks that a framed Protobuf message has the type that its source reads. Protobuf itself parses almost any other.

The frame names a file in the registry, and a type in that file.
"""

from __future__ import annotations

import io
import logging
from base64 import b64decode
from collections.abc import Iterator, Sequence
from importlib import import_module
from typing import Any

from rainband import TopologyContext

UNCHECKED = (
    "messages are read as {declared} without a check of their type, because the registry does not serve schemas with "
    "format=serialized"
)
RENAMED = (
    "messages of the type {written} are read as {declared}, because their fields agree. "
    "If they are another kind of event, give them a topic of their own"
)


def read_type_path(stream: io.BytesIO) -> tuple[int, ...]:
    """Read the indexes that follow the schema id, and lead to a message type within its file. Raises ValueError."""
    try:
        return tuple([_read_index(stream) for _ in range(_read_index(stream))]) or (0,)
    except IndexError:
        raise ValueError("it ends before the index of its Protobuf type") from None


def _read_index(stream: io.BytesIO) -> int:
    """Read a zigzag varint that is not negative."""
    number = shift = 0
    while (byte := stream.read(1)[0]) & 0x80:
        number |= (byte & 0x7F) << shift
        shift += 7
    return (number | byte << shift) >> 1


def find_type(file: Any, path: Sequence[int]) -> tuple[str, Any]:
    """Return the full name and the description of the message type at `path`. Raises IndexError."""
    names = [file.package] if file.package else []
    types = file.message_type
    for index in path:
        description = types[index]
        names.append(description.name)
        types = description.nested_type
    return ".".join(names), description


def is_renamed(file: Any, path: Sequence[int], declared: Any) -> bool:
    """Whether the type at `path` in a registered `file` may be the type `declared`, a descriptor, under another name.

    Then no file has both types, and one has all fields of the other, with the same numbers and names.
    """
    name, written = find_type(file, path)
    declared_file = _parse_file(declared.file.serialized_pb)
    if declared.full_name in _name_types(file.package, file.message_type):
        return False
    if name in _name_types(declared_file.package, declared_file.message_type):
        return False
    written_fields = {(field.number, field.name) for field in written.field}
    declared_fields = {(field.number, field.name) for field in declared.fields}
    return bool(written_fields & declared_fields) and (
        written_fields <= declared_fields or declared_fields <= written_fields
    )


def _name_types(prefix: str, types: Sequence[Any]) -> Iterator[str]:
    for description in types:
        name = f"{prefix}.{description.name}".lstrip(".")
        yield name
        yield from _name_types(name, description.nested_type)


def _parse_file(data: bytes) -> Any:
    return import_module("google.protobuf.descriptor_pb2").FileDescriptorProto.FromString(data)


class TypeCheck:
    """Compares registered types with the `declared` one, a descriptor. It gives each notice once."""

    def __init__(self, declared: Any, context: TopologyContext | None) -> None:
        self.declared = declared
        self.context = context
        self.reported: set[str] = set()

    def check(self, schema: Any, path: Sequence[int]) -> None:
        """Raise ValueError unless the type at `path` in a registered `schema` can be read."""
        declared = self.declared.full_name
        if schema.schema_type != "PROTOBUF":
            raise ValueError("its schema in the registry is not a Protobuf schema")
        try:
            file = _parse_file(b64decode(schema.schema_str, validate=True))
        except Exception:
            self._report("", UNCHECKED.format(declared=declared))
            return
        try:
            name, _ = find_type(file, path)
        except IndexError:
            raise ValueError("its schema in the registry has no type with its index") from None
        if name == declared:
            return
        if not is_renamed(file, path, self.declared):
            raise ValueError(f"its Protobuf type is {name}, but the source reads {declared}")
        self._report(name, RENAMED.format(written=name, declared=declared))

    def _report(self, subject: str, notice: str) -> None:
        if subject not in self.reported:
            self.reported.add(subject)
            report = logging.getLogger("rainband").warning if self.context is None else self.context.report_notice
            report(notice)
