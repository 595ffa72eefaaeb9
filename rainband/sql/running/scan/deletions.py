"""Reads what only tables with a key understand: Kafka's tombstones, Debezium's change events, and partial rows."""

from __future__ import annotations

import json
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from hashlib import md5
from typing import Any
from uuid import UUID

import pyarrow as pa
from msgspec import UNSET

from rainband import TopologyContext
from rainband.formats import Decoder, Fields, Json
from rainband.formats.fields import plain_name, with_options
from rainband.formats.frames import KEY, VALUE, TopicBytes, in_topic, is_framed
from rainband.formats.kinds import uses_registry
from rainband.formats.schema.registry import Codec
from rainband.formats.schema.registry_reading import registered_parser
from rainband.formats.source_options import Notices
from rainband.sources import Block
from rainband.sql.connectors import gives_changes, is_debezium, model_of, reads_log, traits_of
from rainband.sql.plan import MAY_HIDE_KEY, TRUNCATE, Table, unchanged_bits
from rainband.sql.running.scan.connect_messages import connect_avro_parser, parse_json
from rainband.sql.running.scan.debezium_values import decode_value, has_infinite_time, has_number
from rainband.sql.running.scan.key_order import KeyOwners
from rainband.sql.syntax import columns_in, parse, spelling

UNAVAILABLE = "__debezium_unavailable_value"
_BYTES = UNAVAILABLE.encode()
# Debezium's mark for a value that it lacks, as a text, as bytes in each encoding, as a UUID and as an hstore.
MARKS = {UNAVAILABLE, b64encode(_BYTES).decode(), urlsafe_b64encode(_BYTES).decode(), _BYTES.hex()}
MARKS |= {str(UUID(bytes=md5(_BYTES, usedforsecurity=False).digest(), version=3))}
MARKS |= {json.dumps({UNAVAILABLE: UNAVAILABLE}, separators=(",", ":"))}
LEFT_OUT = "its source has not sent the unchanged value of {}; in PostgreSQL, set REPLICA IDENTITY FULL"
NEEDS_REGISTRY = "it seems to use a schema registry: add registry = 'URL' to the table's options"
UNKNOWN_UNIT = (
    "the event has no schema, so the unit of this number is unknown. Set value.converter.schemas.enable=true in Kafka "
    "Connect. Or declare it as BIGINT, and convert it with to_timestamp (seconds), epoch_ms or make_timestamp "
    "(microseconds)"
)
DROPPED_MAX = 100_000


class Changes:
    """Gives rows with the source's `fields` and then their weight. A deletion has only its key.

    `dropped` has the keys whose row was deleted for a bad update, so that their next update may find no row.
    """

    def __init__(self, table: Table, fields: Sequence[str]) -> None:
        self.table = table
        self.fields = list(fields)
        self.is_debezium = is_debezium(table)
        self.has_message_keys = traits_of(table).has_message_keys
        model = model_of(table.stored, ("JSON", "VARCHAR", "INTERVAL"))
        self.decoder = Decoder(Fields(of=model), Json())
        self.bits = unchanged_bits(table.shown, table.key)
        self.columns = {dict(table.renamed).get(name, name): name for name in table.stored}  # by field
        types = {**table.stored, **{field: table.stored[name] for field, name in self.columns.items()}}
        self.types = {plain_name(field): kind for field, kind in types.items()} | types
        self.inputs = {
            name: {own for used in columns_in(*parse(f"SELECT {formula}")) if (own := spelling(used, table.columns))}
            for name, formula in table.computed.items()
        }
        needed = set(table.key)
        for name, inputs in reversed(self.inputs.items()):
            needed |= inputs if name in needed else set()
        self.key_columns = [name for name in table.stored if name in needed]  # also those that a key is computed from
        self.dropped: set[str] = set()
        self.owners = KeyOwners() if reads_log(table) else None
        self.times = {plain_name(field) for field, kind in types.items() if kind.startswith(("TIMESTAMP", "DATE"))}
        self.parse_registered: Codec | None = None

    def use_registry(self, format: Any, context: TopologyContext) -> None:
        """Parse keys and events with the schema registry of `format`, if it has one. Notices go to `context`."""
        self.decoder._use_fields(with_options(self.decoder.fields, notices=Notices(context.report_notice)))
        if uses_registry(format):
            self.parse_registered = registered_parser(format, context, connect_avro_parser, parse_json)

    def rows(self, block: Block) -> list[Any]:
        """For each record its row, a list of rows, its error, or None."""
        decoded = [None] * len(block) if self.is_debezium else block.decode()
        if gives_changes(self.table) and not isinstance(block.records, pa.RecordBatch):  # which has whole rows
            if owners := self.owners:
                pairs = zip(decoded, block.records, strict=True)
                decoded = [None if owners.is_outdated(change) else row for row, change in pairs]
            pairs = zip(decoded, block.records, strict=True)
            return [self._weighed(row, getattr(change, "may_hide_old_key", False)) for row, change in pairs]
        if not (self.is_debezium or self.has_message_keys):
            return [(*row, 1) if isinstance(row, tuple) else row for row in decoded]
        return [
            self.row(record, block.state and partial(block.state, index), row)
            for index, (record, row) in enumerate(zip(block.records, decoded, strict=True))
        ]

    def row(self, record: Any, metadata: Any, decoded: Any) -> Any:
        """`metadata()` is that of Kafka's message, and `decoded` what the source has made of the record."""
        try:
            if record is None and self.has_message_keys:
                return self._deletion(self._key_in(self._message_key(metadata())))
            if self.is_debezium:
                return self._event(self._in_topic(record, metadata), metadata)
        except (ValueError, TypeError, ArithmeticError) as error:
            return ValueError(str(error))
        return self._weighed(decoded)

    def _weighed(self, row: Any, may_hide_key: bool = False) -> Any:
        """The weight says which values are UNSET. What is computed only from those is unchanged too."""
        if not isinstance(row, tuple):
            return row
        if may_hide_key and self.dropped and (key := self._key_text(row)) in self.dropped:
            self.dropped.remove(key)
            may_hide_key = False
        weight = 1 + MAY_HIDE_KEY * may_hide_key
        if UNSET not in row:
            return (*row, weight)
        unset = {self.columns.get(name, name) for name, value in zip(self.fields, row, strict=True) if value is UNSET}
        unchanged = unset - set(self.table.hidden)
        for name, inputs in self.inputs.items():
            if inputs & unchanged and (name in self.table.times or inputs - unchanged):
                return ValueError(LEFT_OUT.format(f"a column from which {name} is computed"))
            unchanged |= {name} if inputs & unchanged else set()
        if lacking := sorted(unchanged - self.bits.keys()):
            return ValueError(LEFT_OUT.format(lacking[0]))
        return (
            *[None if value is UNSET else value for value in row],
            weight + sum(map(self.bits.__getitem__, unchanged)),
        )

    def _key_text(self, row: Sequence[Any]) -> str:
        return repr(
            [value for name, value in zip(self.fields, row, strict=False) if self.columns.get(name) in self.key_columns]
        )

    def _in_topic(self, data: Any, metadata: Any, part: str = VALUE) -> Any:
        """Add what a registry needs to a part of Kafka's message, unless it has that."""
        if not (self.parse_registered and self.has_message_keys) or data is None or isinstance(data, TopicBytes):
            return data
        known = metadata()
        return in_topic(data, known.get("topic"), known.get("headers"), part)

    def _message_key(self, known: Mapping[str, Any]) -> Any:
        return self._in_topic(known["key"], lambda: known, KEY)

    def instead_of(
        self, record: Any, state: Any, decode_key: Callable[[], Any], with_time: bool
    ) -> list[tuple[Any, ...]]:
        """The deletions that stand for a bad record, since it has replaced a row all the same.

        `decode_key()` gives its row, in which only the values of the key are checked.
        """
        found: list[Mapping[str, Any]] = []
        with suppress(ValueError, TypeError, ArithmeticError, AttributeError, LookupError):
            if self.is_debezium:
                event, schema = _unwrapped(self._parse(self._in_topic(record, lambda: state)))
                parts = ["before", "after"] if event["op"] == "u" else ["after"] * (event["op"] in ("c", "r"))
                found = [self._converted(event[part], _own(schema, part)) for part in parts if event.get(part)]
            elif isinstance(row := decode_key(), tuple):
                found = [dict(zip(self.fields, row, strict=True))]
        rows = [
            self._deletion(values, self.table.times if with_time and values is found[-1] else ()) for values in found
        ]
        if len(self.dropped) < DROPPED_MAX:
            self.dropped.update(map(self._key_text, rows))
        return rows

    def _key_in(self, key: bytes | None) -> Mapping[str, Any]:
        """KafkaSink writes one value as text and several as a JSON array. Debezium writes an object."""
        names, parsed = [dict(self.table.renamed).get(name, name) for name in self.table.key], None
        if key is None:
            raise ValueError("this tombstone has no key")
        is_binary = len(names) == 1 and self.table.columns[self.table.key[0]] == "BLOB"
        if self.parse_registered and is_framed(key):
            try:
                return self._registered_key(self.parse_registered(key), names)
            except ValueError as error:
                if not is_binary:  # plain bytes may start with a zero too
                    raise ValueError(f"the key of this tombstone, {key!r:.80}, cannot be decoded: {error}") from None
        with suppress(ValueError):
            parsed = parse_json(key)
        if isinstance(parsed, dict):
            values, schema = _unwrapped(parsed)
            if isinstance(values, dict) and all(spelling(name, values) for name in names):
                return self._converted(values, schema)
        if len(names) == 1:
            return {names[0]: bytes(key) if is_binary else key.decode()}
        if not isinstance(parsed, list) or len(parsed) != len(names):
            raise ValueError(f"the key of this tombstone, {key!r:.80}, is not a JSON array of {', '.join(names)}")
        return dict(zip(names, parsed, strict=True))

    def _registered_key(self, parsed: Any, names: Sequence[str]) -> Mapping[str, Any]:
        """A record has the columns of the key by name. A single value needs no name."""
        values, schema = _unwrapped(parsed) if isinstance(parsed, dict) else (parsed, {})
        if len(names) == 1 and not isinstance(values, dict):
            return self._converted({names[0]: values}, {"fields": [{**schema, "field": names[0]}]})
        if not isinstance(values, dict) or not all(spelling(name, values) for name in names):
            raise ValueError(f"{values!r:.80} lacks a column of the PRIMARY KEY ({', '.join(names)})")
        return self._converted(values, schema)

    def _parse(self, data: Any) -> Any:
        if not is_framed(data):
            return parse_json(data)
        if self.parse_registered is None:
            raise ValueError(NEEDS_REGISTRY)
        return self.parse_registered(data)

    def parse_new_row(self, record: Any) -> Any:
        """Return the row after a Debezium event, with its values as they were sent. Raises if it is no event."""
        return _unwrapped(self._parse(record))[0]["after"]

    def _event(self, record: Any, metadata: Any) -> Any:
        if not record.strip() or (parsed := self._parse(record)) is None:
            return None
        event, schema = _unwrapped(parsed) if isinstance(parsed, dict) else (parsed, {})
        op = event.get("op") if isinstance(event, dict) else ""
        if event is None or op == "m":  # a tombstone in a file, or a message that is no change
            return None
        if op == "t":
            return (*[None] * len(self.fields), TRUNCATE)
        part = "before" if op == "d" else "after"
        if op not in ("c", "r", "u", "d") or not isinstance(event.get(part), dict):
            raise ValueError(f"it is not a Debezium change event, which has op and {part}")
        own = _own(schema, part)
        values = self._converted(event[part], own)
        if op == "d":
            return self._deletion(values)
        before = event.get("before") if op == "u" else None
        before = self._converted(before, own) if isinstance(before, dict) else {}
        unset = set()
        for name in [name for name, value in values.items() if _is_mark(value)]:
            values[name] = None if _is_mark(before.get(name)) else before.get(name)
            unset |= {plain_name(name)} if values[name] is None else set()
        for value in values.values():
            if isinstance(value, ValueError):
                return value
        infinite = {name: value for name, value in values.items() if has_infinite_time(value)}
        infinite = {name: value for name, value in infinite.items() if plain_name(name) in self.times}
        (row,) = self.decoder.mappings([values | dict.fromkeys(infinite)])  # which has only the types of Python
        if not isinstance(row, tuple):
            return row
        named = dict(zip(self.columns, row, strict=True))
        for name, value in infinite.items():
            named |= {field: value for field in named if plain_name(field) == plain_name(name)}
        row = tuple([UNSET if unset and plain_name(name) in unset else named.get(name) for name in self.fields])
        # Debezium itself splits an update only if it changes the database's key, which may not be the declared one.
        old = self._key_of(before)
        if None in old.values():
            return self._weighed(row, op == "u" and not self._has_key_of_database(metadata))
        new = self._weighed(row)
        return [self._deletion(old), new] if old != self._key_of(values) and isinstance(new, tuple) else new

    def _has_key_of_database(self, metadata: Any) -> bool:
        """Whether the key of Kafka's message has all columns of the declared one."""
        with suppress(ValueError, TypeError, AttributeError):
            if self.has_message_keys:
                return None not in self._key_of(_unwrapped(self._parse(self._message_key(metadata())))[0]).values()
        return False

    def _key_of(self, values: Mapping[str, Any], more: Sequence[str] = ()) -> dict[str, Any]:
        """By field."""
        wanted = [field for field, name in self.columns.items() if name in self.key_columns or name in more]
        return {field: values.get(spelling(field, values) or field) for field in wanted}

    def _deletion(self, values: Mapping[str, Any], more: Sequence[str] = ()) -> tuple[Any, ...]:
        return (*map(self._key_of(values, more).get, self.fields), -1)

    def _converted(self, values: dict[str, Any], schema: Mapping[str, Any]) -> dict[str, Any]:
        """An invalid value is replaced by its error, because a deletion or an old row needs only its key."""
        schemas = {each.get("field"): each for each in schema.get("fields", ())}
        for name, value in values.items():
            column_type = self.types.get(name) or self.types.get(plain_name(name))
            if column_type and not _is_mark(value):
                try:
                    values[name] = decode_value(value, schemas.get(name), column_type)
                except (ValueError, ArithmeticError) as error:
                    values[name] = ValueError(f"field '{name}': {error}")
                has_no_unit = self.is_debezium and name not in schemas and column_type.startswith("TIMESTAMP")
                if has_no_unit and has_number(values[name]):
                    values[name] = ValueError(f"field '{name}': {UNKNOWN_UNIT}")
        return values


def _is_mark(value: Any) -> bool:
    """An array has the mark as its one element, or else a number for each of its bytes."""
    if isinstance(value, list):
        return _is_mark(value[0]) if len(value) == 1 else len(value) == len(_BYTES) and value == list(_BYTES)
    return value in MARKS if isinstance(value, str) else isinstance(value, dict) and UNAVAILABLE in value


def _own(schema: Mapping[str, Any], part: str) -> Mapping[str, Any]:
    return next((each for each in schema.get("fields", ()) if each.get("field") == part), {})


def _unwrapped(message: dict[str, Any]) -> tuple[Any, Mapping[str, Any]]:
    """The content and the schema of a message of Kafka Connect, which may have only the first."""
    if "payload" in message and message.keys() <= {"payload", "schema"}:
        return message["payload"], message["schema"] if isinstance(message.get("schema"), dict) else {}
    return message, {}
