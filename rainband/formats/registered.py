"""Parses bytes in whichever schema their frame names in a registry: Avro, JSON Schema or Protobuf.

Keys of Kafka messages need this, because the format of a spout only describes the values.
"""

from __future__ import annotations

import io
import json
from base64 import b64decode
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from functools import cache, partial
from importlib import import_module
from typing import Any

from rainband import RetryLater, TopologyContext
from rainband.formats.avro_schema import fastavro
from rainband.formats.kinds import Avro, Json, Protobuf
from rainband.formats.protobuf_types import find_type, read_type_path
from rainband.formats.protobuf_values import of_protobuf
from rainband.formats.registry import FRAME, Codec, Registry
from rainband.formats.schemas import _read_avro, _references

FETCH_WAIT_S = 0.02
FETCH_PAUSE_S = 0.2


def is_framed(data: object) -> bool:
    """Whether this starts like a key or a value that was written with a schema registry."""
    return isinstance(data, bytes) and len(data) >= FRAME and data[0] == 0


def avro_parser(schemas: Sequence[Any]) -> Codec:
    """Return the parser for the last of `schemas`, which may refer to the others."""
    if schemas[-1] in ("bytes", {"type": "bytes"}):  # serializers write those without a length
        return bytes
    named: dict[str, Any] = {}
    parsed = [fastavro().parse_schema(schema, named) for schema in schemas]
    return partial(_read_avro, schema=parsed[-1])


def registered_parser(
    format: Avro | Json | Protobuf,
    context: TopologyContext | None,
    make_avro_parser: Callable[[Sequence[Any]], Codec] = avro_parser,
    parse_json: Codec = json.loads,
) -> Codec:
    """Return a function that parses framed bytes with the registry of `format`.

    It raises ValueError for bytes that it cannot parse, and ConnectionError while the registry is unavailable.
    """

    def make(client: Any) -> Codec:
        @cache
        def parser_of(schema_id: int) -> Codec:
            schema = client.get_schema(schema_id)
            if schema.schema_type == "JSON":
                return parse_json
            if schema.schema_type == "PROTOBUF":
                client.clear_caches()  # or it would return the source text again
                return _protobuf_parser(client, client.get_schema(schema_id, fmt="serialized"))
            return make_avro_parser([json.loads(text) for text in (*_references(client, schema), schema.schema_str)])

        return lambda data: parser_of(int.from_bytes(data[1:FRAME]))(data[FRAME:])

    return Registry(format, context).codec(make)


def without_blocking(parse: Codec) -> Codec:
    """Wrap a `registered_parser` for the worker's loop. It raises RetryLater until a thread has fetched the schema."""
    pool = ThreadPoolExecutor(1, "rainband-registry")
    first_parses: dict[bytes, Future[Any]] = {}  # by frame

    def parse_if_fetched(data: bytes) -> Any:
        if data[:FRAME] not in first_parses:
            first_parses[data[:FRAME]] = pool.submit(parse, data)
        first = first_parses[data[:FRAME]]
        if not wait([first], FETCH_WAIT_S).done:
            raise RetryLater.planned(FETCH_PAUSE_S)
        try:
            return first.result() if isinstance(first.exception(), ConnectionError) else parse(data)
        except ConnectionError as error:  # other rows succeed meanwhile, so it would count as the fault of this one
            first_parses.clear()  # the next request builds a new client, which has no schemas
            raise RetryLater(message=str(error)) from None

    return parse_if_fetched


def _protobuf_parser(client: Any, schema: Any) -> Codec:
    pool = import_module("google.protobuf.descriptor_pool").DescriptorPool()
    file = _add_file(client, pool, schema, "key.proto")
    class_of = import_module("google.protobuf.message_factory").GetMessageClass

    def parse(data: bytes) -> Any:
        stream = io.BytesIO(data)
        name, _ = find_type(file, read_type_path(stream))
        return of_protobuf(class_of(pool.FindMessageTypeByName(name)).FromString(stream.read()))

    return parse


def _add_file(client: Any, pool: Any, schema: Any, name: str) -> Any:
    """Add a registered file and its imports to the pool, and return its description."""
    file = import_module("google.protobuf.descriptor_pb2").FileDescriptorProto.FromString(b64decode(schema.schema_str))
    file.name = name
    references = {reference.name: reference for reference in schema.references or ()}
    for imported in file.dependency:
        with suppress(KeyError):
            pool.FindFileByName(imported)
            continue
        if imported.startswith("google/protobuf/"):  # the registry has those built in
            module = import_module(imported.removesuffix(".proto").replace("/", ".") + "_pb2")
            pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
        else:
            reference = references[imported]
            version = client.get_version(reference.subject, reference.version, True, "serialized")
            _add_file(client, pool, version.schema, imported)
    pool.Add(file)
    return file
