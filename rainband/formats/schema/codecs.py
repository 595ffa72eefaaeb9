"""Avro and Protobuf in both directions, and the schema registry for them and for JSON.

fastavro, protobuf and the client of confluent-kafka do the work.
"""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from importlib import import_module
from itertools import chain
from typing import IO, Any

from rainband import TopologyContext, UsageError
from rainband.errors.kinds import with_reason
from rainband.formats.fields import BadRecord
from rainband.formats.kinds import Avro, Format, Json, Parquet, Protobuf, uses_registry
from rainband.formats.schema.avro_schema import AvroSchema, fastavro
from rainband.formats.schema.protobuf_values import of_protobuf, to_protobuf
from rainband.formats.schema.registry import Codec, Registry, registry_module

COPIED_BLOCK_BYTES_MIN = 2000  # smaller blocks are joined, because they compress badly
Record = dict[str, Any]


def check_for_messages(format: Format) -> None:
    """Raises UsageError if no message can be read in this format."""
    if isinstance(format, Avro | Protobuf | Parquet) or uses_registry(format):
        message_parser(format, json.loads)


def message_parser(format: Format, parse_json: Callable[[bytes], Record], task: TopologyContext | None = None) -> Codec:
    """The function that parses a message. Raises UsageError."""
    if isinstance(format, Avro | Json | Protobuf) and uses_registry(format):
        from rainband.formats.schema.registry_reading import value_parser

        return value_parser(format, parse_json, task)
    if isinstance(format, Avro):
        schema = AvroSchema(_text(format.schema)).parsed
        return lambda data: _read_avro(data, schema)
    if isinstance(format, Protobuf):
        kind = _message_class(format)
        return lambda data: of_protobuf(kind.FromString(data))
    raise UsageError(f"{type(format).__name__} is a file format, not a message format", "Use Json, Avro or Protobuf")


def message_encoder(
    format: Avro | Protobuf | Json, topic: str, optional: Collection[str] = (), registry: Registry | None = None
) -> Callable[[Record], bytes]:
    """The function that encodes a row for `topic`. It raises ValueError or TypeError if the row does not fit.

    The `optional` fields are left out if the schema has no place for them. With a registry, the format's schema is
    registered as "TOPIC-value". If it has none, the latest there is used.
    """
    if uses_registry(format):
        registry = registry or Registry(format, None)
        uses_latest = not isinstance(format, Protobuf) and format.schema is None
        return registry.codec(
            lambda client: _registered_encoder(format, client, topic, optional), uses_latest=uses_latest
        )
    if isinstance(format, Protobuf):
        kind = _message_class(format)
        return lambda record: bytes(to_protobuf(kind, record, optional).SerializeToString())
    schema = AvroSchema(_text(format.schema), times_are_utc=format._times_are_utc)
    return lambda record: schema.encode(record, optional)


def avro_file(format: Avro, records: Iterable[Record], file: IO[bytes]) -> None:
    """Write an Avro file."""
    schema = AvroSchema(_text(format.schema), times_are_utc=format._times_are_utc)
    fastavro().writer(file, schema.parsed, (schema.prepare(record)[0] for record in records), codec="deflate")


def merge_avro(files: Iterable[bytes], target: IO[bytes]) -> None:
    """Write the records of Avro files with the same schema into one."""
    readers = (fastavro().block_reader(io.BytesIO(data)) for data in files)
    first = next(readers)
    writer = fastavro().write.Writer(target, first.writer_schema, codec="deflate")
    for block in chain(first, chain.from_iterable(readers)):
        if block.size >= COPIED_BLOCK_BYTES_MIN:
            writer.write_block(block)
        else:
            for record in block:
                writer.write(record)
    writer.flush()


def avro_records(file: IO[bytes]) -> Iterator[Record | BadRecord]:
    """The records of an Avro file."""
    try:
        blocks = fastavro().block_reader(file)
    except KeyError as error:  # fastavro ignores the magic bytes, so other files can pass for a header
        raise ValueError(f"its header lacks {error}") from None
    for block in blocks:
        try:
            yield from list(block)
        except (ArithmeticError, ValueError):  # such as a time beyond the year 9999
            yield from _one_by_one(block, blocks.metadata["avro.schema"])


def _one_by_one(block: Any, schema: str) -> Iterator[Record | BadRecord]:
    """Without its logical types, the schema finds the end of each record, whatever its values mean."""
    avro, stream = fastavro(), io.BytesIO(data := block.bytes_.getvalue())
    full = avro.parse_schema(json.loads(schema))
    bare = avro.parse_schema(json.loads(schema, object_hook=lambda part: part | {"logicalType": None}))
    for _ in range(block.num_records):
        start, raw = stream.tell(), avro.schemaless_reader(stream, bare, handle_unicode_errors="replace")
        try:
            yield avro.schemaless_reader(io.BytesIO(data[start : stream.tell()]), full)
        except (ArithmeticError, ValueError) as error:
            yield BadRecord(f"Python cannot represent one of its values: {error}", raw)


def _registered_encoder(format: Avro | Protobuf | Json, client: Any, topic: str, optional: Collection[str]) -> Codec:
    settings, context = _subject_of(topic)
    if isinstance(format, Protobuf):
        kind = _message_class(format)
        settings["use.deprecated.format"] = False
        write = registry_module("protobuf").ProtobufSerializer(kind, client, settings)
        return lambda record: write(to_protobuf(kind, record, optional), context)
    text, latest = _text(format.schema), None
    if text is None:
        latest = client.get_latest_version(f"{topic}-value").schema
        text = latest.schema_str
        settings |= {"auto.register.schemas": False, "use.latest.version": True}
    if isinstance(format, Json):
        write = registry_module("json_schema").JSONSerializer(latest or text, client, conf=settings)
        forbidden = _forbidden_by(json.loads(text), optional)
        return lambda record: write({name: value for name, value in record.items() if name not in forbidden}, context)
    schema = AvroSchema(text, _references(client, latest) if latest else (), times_are_utc=format._times_are_utc)
    write = registry_module("avro").AvroSerializer(client, latest or text, conf=settings)
    return lambda record: write(schema.prepare(record, optional)[0], context)


def _references(client: Any, schema: Any) -> list[str]:
    """The schemas that a registered one refers to, each after those that it needs."""
    texts = []
    for reference in schema.references or ():
        found = client.get_version(reference.subject, reference.version, True).schema  # even if it is soft-deleted
        texts += [*_references(client, found), found.schema_str]
    return list(dict.fromkeys(texts))


def _forbidden_by(schema: Any, names: Collection[str]) -> set[str]:
    """Unless a JSON Schema is closed, it accepts fields that it does not list."""
    if not isinstance(schema, dict) or schema.get("additionalProperties") is not False or "patternProperties" in schema:
        return set()
    return set(names).difference(schema.get("properties", ()))


def _subject_of(topic: str) -> tuple[dict[str, Any], Any]:
    """The settings and the context that name the subject of a topic."""
    settings = {"subject.name.strategy": lambda *_: f"{topic}-value" if topic else None}
    return settings, import_module("confluent_kafka.serialization").SerializationContext(topic, "value")


def _text(schema: str | Mapping[str, Any] | None) -> str | None:
    return json.dumps(schema) if isinstance(schema, Mapping) else schema


def _read_avro(data: bytes, schema: Any) -> Any:
    stream = io.BytesIO(data)
    record = fastavro().schemaless_reader(stream, schema)
    if stream.tell() != len(data):  # Avro reads almost any bytes as something
        fix = "pass registry=URL"
        error = ValueError(f"it was not written with this schema. If the producer uses a registry, {fix}")
        raise with_reason(error, "no_registry", fix=fix)
    return record


def _message_class(format: Protobuf) -> Any:
    if not hasattr(format.message, "FromString"):
        fix = "Pass the class generated by protoc: Protobuf(order_pb2.Order)"
        raise UsageError(f"Protobuf: message is {format.message!r:.80}", fix)
    return format.message
