"""`Decoder` makes rows of records: of messages in any format, and of objects that a library has parsed."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import date, datetime
from decimal import Decimal
from functools import cached_property
from typing import Any

import msgspec

from rainband import EventTime, TopologyContext, UsageError
from rainband.error_kinds import with_reason
from rainband.formats.converting import converters_of
from rainband.formats.csv_rows import CsvDecoder
from rainband.formats.fields import MISSING_FIELD_FIX, Decoded, Fields, Row, attempt, plain_name
from rainband.formats.kinds import Csv, Format, Json, Lines, Raw, uses_registry
from rainband.formats.spelling import Spelling
from rainband.models import family_of, field_names


class Decoder:
    """Decodes `records` into rows of `fields`.

    `format` is the format of messages, and `event_time` specifies how to parse their time field. `context` is required
    for a format with a `secret`. Each method returns one result per record: its row, the error for which it is
    dead-lettered, or None.
    """

    context: TopologyContext | None = None

    def __init__(
        self,
        fields: Fields,
        format: Format | None = None,
        event_time: EventTime | None = None,
        context: TopologyContext | None = None,
    ) -> None:
        self.context = context
        self.fields = fields
        self.format = format
        self.event_time = event_time
        self.converters = converters_of(fields, event_time, "ms" if getattr(format, "times", "") == "ms" else None)
        self._keys = frozenset([field.key for field in fields.read])
        self._decimals = {plain_name(each.field.key) for each in self.converters if each.kind is Decimal}
        self._places: tuple[list[str], list[list[int]]] = ([], [[] for _ in fields.read])
        skips = event_time.field if event_time is not None and event_time.missing == "skip" else None
        self._needed = next((field.key for field in fields.read if field.name == skips), None)
        if isinstance(format, Lines | Raw) and len(fields.read) != 1:
            problem = f"{type(format).__name__}() gives one value for each row, but the fields are {list(fields.names)}"
            fix = "Name one field, or pass another format=, such as Csv() or Json()"
            raise with_reason(UsageError(problem, fix), "too_many_fields")

    def with_dates_of(self, sample: Sequence[Any]) -> Decoder:
        """Return a decoder that has inferred from a `sample` of JSON records whether dates are day-first."""
        keys = {plain_name(each.field.key) for each in self.converters if each.kind in (date, datetime)}
        if not keys:
            return self
        objects = [found for record in sample if isinstance(found := attempt(json.loads, record), dict)]
        values = [value for found in objects for key, value in found.items() if plain_name(key) in keys]
        spelling = Spelling().with_dates([value for value in values if isinstance(value, str)])
        decoder = Decoder(self.fields, self.format, self.event_time)
        for each in decoder.converters:
            each.spelling = spelling
        return decoder

    def decode(self, records: Sequence[Any]) -> list[Decoded]:
        """Decode messages in the decoder's format, or objects if it has no format.

        Raises ConnectionError if the schema registry is unreachable.
        """
        format = self.format
        if format is None:
            return self.objects(records)
        if isinstance(format, Json) and not uses_registry(format):
            return self._json(records)
        if isinstance(format, Csv):
            csv = replace(format, delimiter=format.delimiter or ",", header=False)
            return CsvDecoder(csv, None, self.fields, self.event_time).decode(records)
        if isinstance(format, Lines) and self.fields.model is None:
            with suppress(UnicodeError, TypeError):
                return list(zip(map(bytes.decode, records)))
        return self.objects([attempt(self._parse, record) for record in records])

    def objects(self, records: Sequence[Any]) -> list[Decoded]:
        """Decode dicts, models, sequences of values, and single values. Errors are passed through unchanged."""
        rows = [record if isinstance(record, Exception) else attempt(self._of_object, record) for record in records]
        return self.fields.validated(rows)

    def columns(self, columns: Mapping[str, Sequence[Any]]) -> list[Decoded]:
        """Decode objects that are supplied as `columns`. This is much faster as long as the data is clean."""
        try:
            converted = [each.values(columns[each.field.key]) for each in self.converters]
        except (KeyError, ValueError, msgspec.MsgspecError):
            records = [dict(zip(columns, values, strict=True)) for values in zip(*columns.values(), strict=True)]
            return self.mappings(records)
        return self.fields.validated(list(zip(*converted, strict=True)))

    def mappings(self, records: Sequence[Mapping[str, Any]]) -> list[Decoded]:
        """Decode values by name. Unlike `objects`, this never treats a whole dict as the value of the only field."""
        return self.fields.validated([attempt(self._of_mapping, record) for record in records])

    def models(self, records: Sequence[Mapping[str, Any]]) -> list[Any]:
        """Decode into instances of the model instead of rows."""
        return [attempt(lambda one: self.fields.instance(self._of_mapping(one) or ()), record) for record in records]

    @cached_property
    def _parse(self) -> Callable[[Any], Any]:
        if isinstance(self.format, Lines):
            return lambda record: [record if isinstance(record, str) else record.decode()]
        if isinstance(self.format, Raw):
            return lambda record: [record]
        from rainband.formats.schemas import message_parser

        assert self.format is not None
        return message_parser(self.format, self._parse_json, self.context)

    def _json(self, records: Sequence[Any]) -> list[Decoded]:
        rows: list[Decoded] = []
        remaining, strict = iter(records), self._strict_json
        while len(rows) < len(records):
            if strict is not None:
                with suppress(Exception):  # the rows before the untidy one stay in the list
                    rows.extend(map(msgspec.structs.astuple, map(strict, remaining)))
                    break
            rows.append(attempt(lambda record: self._of_mapping(self._parse_json(record)), records[len(rows)]))
        return self.fields.validated(rows)

    @cached_property
    def _strict_json(self) -> Callable[[Any], Any] | None:
        """Parses and converts a tidy record in one step. None if msgspec cannot do that for these fields."""
        if self.fields.is_pydantic or any(each.times and each.times.format for each in self.converters):
            return None
        specs = []
        for number, each in enumerate(self.converters):
            default: dict[str, Any] = {"default_factory": each.field.default} if each.field.default else {}
            specs.append((f"f{number}", each.type, msgspec.field(name=each.field.key, **default)))
        # A record that spells its keys otherwise must not pass as one in which all are missing.
        all_optional = all(field.default for field in self.fields.read)
        try:
            struct = msgspec.defstruct("Row", specs, kw_only=True, gc=False, forbid_unknown_fields=all_optional)
            return msgspec.json.Decoder(struct).decode
        except (TypeError, ValueError):
            return None

    def _parse_json(self, record: Any) -> dict[str, Any]:
        try:
            found = json.loads(record)  # unlike msgspec, it reads the NaN that Python writes
        except ValueError as error:
            if record[:1] != b"\0":
                raise ValueError(f"it is not JSON: {error}") from None
            fix = "pass a format with registry=URL"
            framed = ValueError(f"it is not JSON: {error}. It seems to use a schema registry: {fix}")
            raise with_reason(framed, "no_registry", fix=fix) from None
        if not isinstance(found, dict):
            raise ValueError(f"it is {found!r:.80}, which is not a JSON object")
        if self._decimals:
            exact = json.loads(record, parse_float=Decimal)
            found.update({key: exact[key] for key in found if plain_name(key) in self._decimals})
        return found

    def _of_object(self, record: Any) -> Row | None:
        width = len(self.converters)
        named = named_values(record)
        if named is not None and (width > 1 or self.fields.model is not None or self._keys <= named.keys()):
            return self._of_mapping(named)
        values = record if isinstance(record, list | tuple) else (record,)
        if len(values) != width:
            if len(values) > width or not all(field.default for field in self.fields.read[len(values) :]):
                raise ValueError(f"it has {len(values)} value(s), but the fields are {list(self.fields.names)}")
            return self._of_mapping({field.key: value for field, value in zip(self.fields.read, values, strict=False)})
        if self.fields.model is None:
            return tuple(values)
        return tuple([each.value(value) for each, value in zip(self.converters, values, strict=True)])

    def _of_mapping(self, record: Mapping[Any, Any]) -> Row | None:
        if self._needed is not None and self._needed not in record and not self._has_time(record):
            return None
        if self.fields.on_left_out is not None and not self._keys.issuperset(record):
            self.fields.note_names([str(key) for key, value in record.items() if value is not None])
        if self._keys <= record.keys():
            return tuple([each.value(record[each.field.key]) for each in self.converters])
        keys, values, row = list(map(str, record)), list(record.values()), []
        if keys != self._places[0]:
            self._places = keys, self.fields.places_in(keys)
        for each, places in zip(self.converters, self._places[1], strict=True):
            if len(places) == 1:
                row.append(each.value(values[places[0]]))
            elif each.field.default is not None and (not keys or self.fields.model or any(self._places[1])):
                row.append(each.field.default())
            else:
                error = ValueError(f"it has no field {each.field.key!r}, only {keys!r:.300}. {MISSING_FIELD_FIX}")
                raise with_reason(error, "missing_field", fix=MISSING_FIELD_FIX)
        return tuple(row)

    def _has_time(self, record: Mapping[Any, Any]) -> bool:
        return plain_name(self._needed or "") in {plain_name(str(key)) for key in record}


def named_values(record: Any) -> Mapping[Any, Any] | None:
    """Return the values of `record`, a dict, model or named tuple, by name. Returns None for any other type."""
    kind = type(record)
    if kind in (tuple, list, int, str):
        return None
    if isinstance(record, Mapping):
        return record
    if hasattr(kind, "__dataclass_fields__"):  # its class variables count too
        return {name: getattr(record, name, None) for name in kind.__dataclass_fields__}
    names = field_names(kind)
    return {name: getattr(record, name) for name in names} if names or family_of(kind) else None
