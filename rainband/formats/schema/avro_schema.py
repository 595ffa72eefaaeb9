"""`AvroSchema` checks that records fit a schema, because fastavro would silently round values and drop fields."""

from __future__ import annotations

import io
import json
from collections.abc import Collection, Sequence
from datetime import datetime
from decimal import Decimal
from functools import cache
from importlib import import_module
from typing import Any, NamedTuple

from rainband import UsageError
from rainband.errors.extras import missing_extra
from rainband.errors.kinds import with_reason
from rainband.formats.schema.avro_exact import is_exact, tests_of
from rainband.formats.schema.exactness import check_kept, deeply_plain, nearest_single
from rainband.formats.script_types import in_utc

# The branches of a union that hold a type of number better than `float` does.
WIDER = {float: {"double"}, int: {"double", "int", "long"}, Decimal: {"decimal"}}
ZONED = ("timestamp-millis", "timestamp-micros")
LOCAL = ("local-timestamp-millis", "local-timestamp-micros")


@cache
def fastavro() -> Any:
    try:
        return import_module("fastavro")
    except ImportError:
        raise missing_extra("Avro", "fastavro", "avro") from None


class Branches(NamedTuple):
    """What a type or union offers to lists and to dicts, and which types of numbers it stores as `float`.

    It `needs_zone` if it has a timestamp, but no local one.
    """

    arrays: list[Any]
    mappings: list[Any]
    rounded: set[type]
    needs_zone: bool


class AvroSchema:
    """`references` are the schemas that `text` refers to, each after those that it needs. Raises UsageError.

    Unless `times_are_utc`, a time without a zone fits only a local timestamp.
    """

    def __init__(self, text: str | None, references: Sequence[str] = (), *, times_are_utc: bool = False) -> None:
        parse = fastavro().parse_schema
        if text is None:
            fix = "Write Avro(schema), or for messages Avro(registry=URL)"
            raise with_reason(UsageError("Avro() has no schema", fix), "no_avro_schema")
        self.named: dict[str, Any] = {}
        try:
            for reference in references:
                parse(json.loads(reference), self.named)
            self.parsed = parse(json.loads(text), self.named)
        except Exception as error:
            fix = "Pass it as a dict or as JSON text"
            raise UsageError(f"the schema of Avro() is not valid: {error}", fix) from None
        self.has_floats = any('"float"' in each for each in (text, *references))
        self.adds_zones = times_are_utc and any('"timestamp-' in each for each in (text, *references))
        is_record = isinstance(self.parsed, dict) and self.parsed["type"] == "record"
        self.holder = self._holder_of(json.loads(text)) if references and not is_record else None
        self.field_types = {name: _field_types(schema) for name, schema in self.named.items()}
        self.holders: dict[str, Any] = {}
        self.branches: dict[int, Branches] = {}  # by the id of a part of the parsed schema
        self.tests = tests_of(self.parsed, self.named)
        self.names = set(_field_types(self.parsed)) if is_record else None

    def encode(self, record: dict[str, Any], optional: Collection[str] = ()) -> bytes:
        """Check a record as `prepare` does, and return its bytes."""
        record, data = self.prepare(record, optional)
        if data is not None:
            return data
        stream = io.BytesIO()
        fastavro().schemaless_writer(stream, self.holder or self.parsed, {"value": record} if self.holder else record)
        return stream.getvalue()

    def prepare(self, record: dict[str, Any], optional: Collection[str] = ()) -> tuple[Any, bytes | None]:
        """The record as it is written, and its bytes if it took a trial. Raises ValueError unless it reads back alike.

        The schema may lack the `optional` fields.
        """
        if is_exact(record, self.tests):
            return record, None
        record = deeply_plain(record)
        if self.has_floats or self.adds_zones:
            record = self._rounded(record, self.parsed, "")
        written = record
        if optional and self.names is not None:
            written = {name: value for name, value in record.items() if name in self.names or name not in optional}
        return (written, None) if is_exact(written, self.tests) else self._read_back(record, optional)

    def _read_back(self, record: dict[str, Any], optional: Collection[str]) -> tuple[Any, bytes]:
        avro, stream = fastavro(), io.BytesIO()
        datum, schema = ({"value": record}, self.holder) if self.holder else (record, self.parsed)
        try:
            avro.validate(datum, schema)
            avro.schemaless_writer(stream, schema, datum)
        except Exception as error:
            raise ValueError(f"it does not fit the schema: {' '.join(str(error).split())}") from None
        stream.seek(0)
        kept = avro.schemaless_reader(stream, schema)
        if self.holder:
            kept = kept["value"]
        if optional:
            record = {name: value for name, value in record.items() if name in kept or name not in optional}
        check_kept(record, kept)
        return record, stream.getvalue()

    def _holder_of(self, schema: Any) -> Any:
        """A record of one field, which has the same bytes as its value. fastavro resolves names only in records."""
        holder = {"type": "record", "name": "_message", "fields": [{"name": "value", "type": schema}]}
        return fastavro().parse_schema(holder, dict(self.named))

    def _rounded(self, value: Any, schema: Any, name: str) -> Any:
        """`value`, with the numbers in its `float` fields rounded to 32 bits, and with the zones that it needs."""
        arrays, mappings, rounded, needs_zone = self.branches.get(id(schema)) or self._branches_of(schema)
        kind = type(value)
        if kind is list and arrays:
            return [self._rounded(item, arrays[0]["items"], name) for item in value]
        if kind is dict:
            return self._rounded_dict(value, mappings, name)
        if kind is datetime and needs_zone and self.adds_zones:
            return in_utc(value)
        return nearest_single(value, name) if kind in rounded else value

    def _branches_of(self, schema: Any) -> Branches:
        union = schema if isinstance(schema, list) else [schema]
        branches = [self.named.get(each, {"type": each}) if isinstance(each, str) else each for each in union]
        kinds = {each.get(entry) for each in branches for entry in ("type", "logicalType")}
        found = self.branches[id(schema)] = Branches(
            [each for each in branches if each["type"] == "array"],
            [each for each in branches if each["type"] in ("record", "map")],
            {number for number, wider in WIDER.items() if "float" in kinds and kinds.isdisjoint(wider)},
            not kinds.isdisjoint(ZONED) and kinds.isdisjoint(LOCAL),
        )
        return found

    def _rounded_dict(self, value: dict[str, Any], branches: list[Any], name: str) -> Any:
        if len(branches) > 1:  # fastavro takes a map, or else the valid record that shares the most fields
            branches = [each for each in branches if self._fits(value, each)]
            branches.sort(key=lambda each: (each["type"] != "map", len(value.keys() - _field_types(each))))
        if not branches:
            return value
        if branches[0]["type"] == "map":
            return {key: self._rounded(item, branches[0]["values"], name) for key, item in value.items()}
        types = self.field_types[branches[0]["name"]]
        return {key: self._rounded(item, types.get(key, "null"), key) for key, item in value.items()}

    def _fits(self, value: dict[str, Any], branch: Any) -> bool:
        reference = branch.get("name", branch)
        if (key := str(reference)) not in self.holders:
            self.holders[key] = self._holder_of(reference)
        return bool(fastavro().validate({"value": value}, self.holders[key], raise_errors=False))


def _field_types(record: Any) -> dict[str, Any]:
    return {field["name"]: field["type"] for field in record.get("fields", ())}
