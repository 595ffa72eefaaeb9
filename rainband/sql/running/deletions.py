"""Reads the messages that only tables with a key understand: Kafka's tombstones, and Debezium's change events."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from decimal import Decimal
from typing import Any

from rainband.formats import Decoder, Fields, Json
from rainband.formats.plain import EPOCH
from rainband.sources import Block
from rainband.sql.connectors import is_debezium, model_of
from rainband.sql.plan import TRUNCATE, Table
from rainband.sql.running.tables import EXACT
from rainband.sql.syntax import spelling

UNAVAILABLE = "__debezium_unavailable_value"
NUMBERED: dict[str, Callable[[int], object]] = {  # by the last part of the name that a schema gives the type
    "Date": lambda days: (EPOCH + timedelta(days)).date(),
    "Timestamp": lambda number: EPOCH + timedelta(milliseconds=number),
    "MicroTimestamp": lambda number: EPOCH + timedelta(microseconds=number),
    "NanoTimestamp": lambda number: EPOCH + timedelta(microseconds=number // 1000),
    "Time": lambda number: (EPOCH + timedelta(milliseconds=number)).time(),
    "MicroTime": lambda number: (EPOCH + timedelta(microseconds=number)).time(),
}


class Changes:
    """Gives rows with the source's `fields` and then their weight. A deletion has only its key."""

    def __init__(self, table: Table, fields: Sequence[str]) -> None:
        self.table = table
        self.fields = list(fields)
        self.is_debezium = is_debezium(table)
        self.decoder = Decoder(Fields(of=model_of(table.stored, ("JSON", "VARCHAR"))), Json())

    def rows(self, block: Block) -> list[Any]:
        """For each record its row, a list of rows, its error, or None."""
        decoded = [None] * len(block) if self.is_debezium else block.decode()
        if not (self.is_debezium or self.table.connector == "kafka"):
            return [(*row, 1) if isinstance(row, tuple) else row for row in decoded]
        return [
            self.row(record, block.state(index) if record is None and block.state else None, row)
            for index, (record, row) in enumerate(zip(block.records, decoded, strict=True))
        ]

    def row(self, record: Any, metadata: Any, decoded: Any) -> Any:
        """`metadata` is that of Kafka's message, and `decoded` what the source has made of the record."""
        try:
            if record is None and self.table.connector == "kafka":
                return self._deletion(self._key_in(metadata["key"]))
            if self.is_debezium:
                return self._event(record)
        except (ValueError, TypeError, ArithmeticError) as error:
            return ValueError(str(error))
        return (*decoded, 1) if isinstance(decoded, tuple) else decoded

    def _key_in(self, key: bytes | None) -> Mapping[str, Any]:
        """KafkaSink writes one value as text and several as a JSON array. Debezium writes an object."""
        names, parsed = self.table.key, None
        if key is None:
            raise ValueError("this tombstone has no key")
        with suppress(ValueError):
            parsed = json.loads(key)
        if isinstance(parsed, dict):
            values, schema = _unwrapped(parsed)
            if isinstance(values, dict) and all(spelling(name, values) for name in names):
                return self._converted(values, schema)
        if len(names) == 1:
            return {names[0]: key if self.table.columns[names[0]] == "BLOB" else key.decode()}
        if not isinstance(parsed, list) or len(parsed) != len(names):
            raise ValueError(f"the key of this tombstone, {key!r:.80}, is no JSON array of {', '.join(names)}")
        return dict(zip(names, parsed, strict=True))

    def _event(self, record: Any) -> Any:
        if not record.strip() or (parsed := json.loads(record)) is None:
            return None
        event, schema = _unwrapped(parsed) if isinstance(parsed, dict) else (parsed, {})
        op = event.get("op") if isinstance(event, dict) else ""
        if event is None or op == "m":  # a tombstone in a file, or a message that is no change
            return None
        if op == "t":
            return (*[None] * len(self.fields), TRUNCATE)
        part = "before" if op == "d" else "after"
        if op not in ("c", "r", "u", "d") or not isinstance(event.get(part), dict):
            raise ValueError(f"it is no change event of Debezium, which has op and {part}")
        own: Any = next((each for each in schema.get("fields", ()) if each.get("field") == part), {})
        values = self._converted(event[part], own)
        if op == "d":
            return self._deletion(values)
        (row,) = self.decoder.mappings([values])
        if not isinstance(row, tuple):
            return row
        named = dict(zip(self.table.stored, row, strict=True))
        if UNAVAILABLE in row:
            raise ValueError("Debezium has left a large value out; in PostgreSQL, set REPLICA IDENTITY FULL")
        new = (*map(named.get, self.fields), 1)
        if op == "u" and isinstance(event.get("before"), dict):
            # Debezium itself splits an update only if it changes the database's key, which may not be the declared one.
            old, key = self._key_of(self._converted(event["before"], own)), self._key_of(values)
            if old != key and None not in old.values():
                return [self._deletion(old), new]
        return new

    def _key_of(self, values: Mapping[str, Any]) -> dict[str, Any]:
        return {name: values.get(spelling(name, values) or name) for name in self.table.key}

    def _deletion(self, values: Mapping[str, Any]) -> tuple[Any, ...]:
        return (*map(self._key_of(values).get, self.fields), -1)

    def _converted(self, values: dict[str, Any], schema: Mapping[str, Any]) -> dict[str, Any]:
        """Debezium writes times as numbers and decimals as bytes. Without a schema, only days are beyond doubt."""
        days = [spelling(name, values) for name, kind in self.table.stored.items() if kind == "DATE"]
        kinds: dict[str, Any] = {name: {"name": "Date"} for name in days if name}
        for name, kind in (kinds | {each.get("field"): each for each in schema.get("fields", ())}).items():
            value, logical = values.get(name), str(kind.get("name")).rpartition(".")[2]
            if type(value) is int and logical in NUMBERED:
                values[name] = NUMBERED[logical](value)
            elif isinstance(value, str) and logical == "Decimal":
                values[name] = _decimal(value, kind.get("parameters", {}).get("scale", 0))
            elif isinstance(value, dict) and logical == "VariableScaleDecimal":
                values[name] = _decimal(value.get("value", ""), value.get("scale", 0))
        return values


def _unwrapped(message: dict[str, Any]) -> tuple[Any, Mapping[str, Any]]:
    """The content and the schema of a message of Kafka Connect, which may have only the first."""
    if "payload" in message and message.keys() <= {"payload", "schema"}:
        return message["payload"], message["schema"] if isinstance(message.get("schema"), dict) else {}
    return message, {}


def _decimal(encoded: str, scale: Any) -> Decimal:
    return Decimal(int.from_bytes(b64decode(encoded), signed=True)).scaleb(-int(scale), EXACT)
