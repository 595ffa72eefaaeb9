"""Parses the keys and values that Kafka Connect writes, as JSON or as Avro.

Avro becomes what the JSON converter would have written, with a schema and a payload, so that one set of rules decodes
Debezium's types. Its logical types are not applied, because they would fail for values such as infinity.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

from rainband.core.config.text import find_encoding
from rainband.formats.schema.registry import Codec
from rainband.formats.schema.registry_reading import avro_parser

FLOAT_DIGITS = 15  # a float keeps this many
LOGICAL_TYPES = {
    "decimal": "Decimal",
    "date": "Date",
    "time-millis": "Time",
    "time-micros": "MicroTime",
    "timestamp-millis": "Timestamp",
    "timestamp-micros": "MicroTimestamp",
    "timestamp-nanos": "NanoTimestamp",
}


def _parse_number(text: str) -> float | Decimal:
    number = float(text)
    if len(text) <= FLOAT_DIGITS or Decimal(repr(number)) == Decimal(text):
        return number
    return Decimal(text)


_decoder = json.JSONDecoder(parse_float=_parse_number)


def parse_json(data: bytes | str) -> Any:
    """Like `json.loads`, but a number that a float would round becomes a Decimal."""
    return _decoder.decode(data if isinstance(data, str) else data.decode(find_encoding(data), "surrogatepass"))


def connect_avro_parser(schemas: Sequence[Any]) -> Codec:
    """Return the parser for the last of these Avro schemas, which may refer to the others."""
    named: dict[str, Any] = {}
    schema = [_connect_schema(each, named) for each in schemas][-1]
    parse = avro_parser(json.loads(json.dumps(schemas), object_hook=_without_logical_type))
    return lambda data: {"schema": schema, "payload": _with_base64(parse(data))}


def _without_logical_type(part: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in part.items() if name != "logicalType"}


def _connect_schema(avro: Any, named: dict[str, Any]) -> dict[str, Any]:
    """Describe an Avro type as Kafka Connect does. `named` collects the named types, by their short names."""
    if isinstance(avro, str):
        return dict(named.get(avro.rpartition(".")[2], {}))
    if isinstance(avro, list):
        branches = [_connect_schema(branch, named) for branch in avro if branch != "null"]
        return branches[0] if len(branches) == 1 else {}
    logical = str(avro.get("logicalType")).removeprefix("local-")
    schema = {
        "name": LOGICAL_TYPES.get(logical) or avro.get("connect.name") or avro.get("name"),
        "parameters": {"scale": avro.get("scale", 0), **avro.get("connect.parameters", {})},
    }
    if "items" in avro:
        schema["items"] = _connect_schema(avro["items"], named)
    if "fields" in avro:
        schema["fields"] = [
            {**_connect_schema(field["type"], named), "field": field["name"]} for field in avro["fields"]
        ]
    if "name" in avro:
        named[avro["name"].rpartition(".")[2]] = schema
    return schema


def _with_base64(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _with_base64(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_with_base64(item) for item in value]
    return b64encode(value).decode() if isinstance(value, bytes) else value
