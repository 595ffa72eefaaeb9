"""Which formats fit the schemas that Pulsar keeps for its topics."""

from __future__ import annotations

import io
import json
from collections.abc import Callable

from rainband import UsageError
from rainband.formats.kinds import Avro, Csv, Format, Json, Lines, Protobuf, Raw, uses_registry
from rainband.formats.schema.avro_defaults import parse_reader_schema
from rainband.formats.schema.avro_schema import AvroSchema, fastavro
from rainband.formats.schema.codecs import _text

# By the type of a schema: the formats that fit it, and the one to recommend.
FITTING: dict[str, tuple[tuple[type[Format], ...], str]] = {
    "AVRO": ((Avro,), "Avro(schema=...)"),
    "JSON": ((Json, Lines), "Json()"),
    "PROTOBUF": ((Protobuf,), "Protobuf(...)"),
    "PROTOBUF_NATIVE": ((Protobuf,), "Protobuf(...)"),
    "STRING": ((Json, Csv, Lines), "Lines()"),
}


def check_format(format: Format, topic: str, schema_type: str) -> None:
    """Raise UsageError unless messages in `format` are what a schema of this type describes."""
    if schema_type in ("BYTES", "NONE") or isinstance(format, Raw):
        return
    formats, advice = FITTING.get(schema_type, ((), "Raw()"))
    if not isinstance(format, formats) or uses_registry(format):
        name = type(format).__name__ + (" with a registry" if uses_registry(format) else "")
        problem = f"{topic} has a schema of the type {schema_type}, but the format is {name}"
        raise UsageError(problem, f"Pass format={advice}")


def avro_definition(format: Format) -> str:
    """Return the JSON text of the Avro schema that a format was given, or ""."""
    if isinstance(format, Avro) and not uses_registry(format):
        return _text(format.schema) or ""
    return ""


def make_converter(format: Format, topic: str, schema_type: str, definition: str) -> Callable[[bytes], bytes]:
    """Return the function that turns a message with this schema into one in `format`. Raises UsageError.

    Avro data has no field names, so another version of a schema would misread it. The function raises UsageError if
    the two versions cannot be resolved, and ValueError for a corrupt message.
    """
    check_format(format, topic, schema_type)
    wanted = avro_definition(format)
    if schema_type != "AVRO" or not wanted or json.loads(wanted) == json.loads(definition):
        return bytes
    avro = fastavro()
    writer = avro.parse_schema(json.loads(definition))
    reader = AvroSchema(wanted).parsed
    with_defaults = parse_reader_schema(json.loads(wanted))

    def convert(body: bytes) -> bytes:
        source = io.BytesIO(body)
        target = io.BytesIO()
        try:
            avro.schemaless_writer(target, reader, avro.schemaless_reader(source, writer, with_defaults))
        except avro.read.SchemaResolutionError as error:
            problem = f"{topic} has an Avro schema that the format's schema cannot read: {error!s:.200}"
            raise UsageError(problem, "Pass a schema that is compatible with it") from None
        except Exception as error:
            raise ValueError(f"it does not match its Avro schema: {error!r:.200}") from None
        if source.tell() != len(body):
            raise ValueError("it is longer than its Avro schema allows")
        return target.getvalue()

    return convert
