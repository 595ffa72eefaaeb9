"""Checks that a framed Protobuf message has the type that its source reads. Protobuf itself parses almost any other.

The frame names a file in the registry, and a type in that file. Reading needs no registry, because the source has the
class. So while the registry does not answer, messages pass unchecked.
"""

from __future__ import annotations

import io
import logging
from base64 import b64decode
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from datetime import UTC, datetime
from importlib import import_module
from typing import Any

from rainband import TopologyContext
from rainband.formats.kinds import Protobuf
from rainband.formats.registry import FRAME, Registry

RETRY_S = 30
FIRST_WAIT_S = 10
SCHEMAS_MAX = 1000  # that are looked up, because the ids of broken messages are random
UNCHECKED = "messages are read as {declared} without a check of their type, because its lookup failed: {error}"
RENAMED = (
    "messages of the type {written} are read as {declared}, because their fields agree. "
    "If they are another kind of event, give them a topic of their own"
)


def read_type_path(stream: io.BytesIO) -> list[int]:
    """Read the indexes that follow the schema id, and lead to a message type within its file."""
    return [_read_index(stream) for _ in range(_read_index(stream))] or [0]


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


def _now() -> float:
    return datetime.now(UTC).timestamp()


class TypeCheck:
    """Looks up the type of each frame once. After a failure, it asks again in the background."""

    def __init__(self, format: Protobuf, context: TopologyContext | None, now: Callable[[], float] = _now) -> None:
        self.format = format
        self.context = context
        self.now = now
        kind: Any = format.message
        self.declared = kind.DESCRIPTOR
        self.problems: dict[bytes, str] = {}  # by frame. A frame of the right type has ""
        self.lookups: dict[int, tuple[Future[Any], float]] = {}  # by schema id, with the time at which each began
        self.newest: Future[Any] | None = None
        self.pool = ThreadPoolExecutor(1, "rainband-registry")
        self.fetch: Callable[[int], Any] | None = None
        self.is_answering = True
        self.reported: set[str] = set()

    def check(self, data: bytes) -> bytes:
        """Return the framed message `data`. Raises ValueError if the registry says that it has another type."""
        frame = data[: FRAME + 1]  # which is all of it for the first type of a file
        if (problem := self.problems.get(frame)) is None:
            stream = io.BytesIO(data)
            schema_id = int.from_bytes(stream.read(FRAME)[1:])
            try:
                path = read_type_path(stream)
            except IndexError:
                raise ValueError("it ends before the index of its Protobuf type") from None
            frame = data[: stream.tell()]
            problem = self.problems.get(frame)
            if problem is None and (lookup := self._look_up(schema_id)):
                problem = self._judge(lookup.result(), path)
                if len(self.problems) < SCHEMAS_MAX:
                    self.problems[frame] = problem
        if problem:
            raise ValueError(problem)
        return data

    def _judge(self, file: Any, path: Sequence[int]) -> str:
        """Return why the type at `path` in `file` cannot be read, or ""."""
        if file is None:
            return "its schema in the registry is not a Protobuf schema"
        try:
            name, _ = find_type(file, path)
        except IndexError:
            return "its schema in the registry has no type with its index"
        if name == self.declared.full_name:
            return ""
        if not is_renamed(file, path, self.declared):
            return f"its Protobuf type is {name}, but the source reads {self.declared.full_name}"
        self._report(name, RENAMED.format(written=name, declared=self.declared.full_name))
        return ""

    def _look_up(self, schema_id: int) -> Future[Any] | None:
        """Return the finished lookup of a schema, or None if the registry has not provided it."""
        if schema_id not in self.lookups:
            if len(self.lookups) >= SCHEMAS_MAX or self._is_waiting():
                return None
            self._start_lookup(schema_id)
            if self.is_answering:
                wait([self.lookups[schema_id][0]], FIRST_WAIT_S)
        lookup, started_at = self.lookups[schema_id]
        error = lookup.exception() if lookup.done() else ConnectionError("the schema registry does not answer")
        if error is None:
            self.is_answering = True
            return lookup
        if isinstance(error, ConnectionError):  # any other error is about this one schema
            self.is_answering = False
        if "" not in self.reported:
            self._report("", UNCHECKED.format(declared=self.declared.full_name, error=error))
        if self.now() >= started_at + RETRY_S and not self._is_waiting():
            self._start_lookup(schema_id)
        return None

    def _is_waiting(self) -> bool:
        """Whether a request is in flight. More would queue up behind a silent registry, and delay the worker's exit."""
        return self.newest is not None and not self.newest.done()

    def _start_lookup(self, schema_id: int) -> None:
        self.newest = self.pool.submit(self._fetch_file, schema_id)
        self.lookups[schema_id] = self.newest, self.now()

    def _fetch_file(self, schema_id: int) -> Any:
        """Return the description of a registered file, or None if it is not Protobuf. Runs on the pool's thread."""
        if self.fetch is None:
            registry = Registry(self.format, self.context)
            self.fetch = registry.codec(lambda client: lambda number: client.get_schema(number, fmt="serialized"))
        schema = self.fetch(schema_id)
        if schema.schema_type != "PROTOBUF":
            return None
        try:
            return _parse_file(b64decode(schema.schema_str, validate=True))
        except Exception:
            raise ValueError("the registry does not serve schemas with format=serialized") from None

    def _report(self, subject: str, notice: str) -> None:
        if subject not in self.reported:
            self.reported.add(subject)
            report = logging.getLogger("rainband").warning if self.context is None else self.context.report_notice
            report(notice)
