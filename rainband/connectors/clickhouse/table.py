"""`ClickHouseTable` reads rows of ClickHouse by their keys."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, date, datetime, timedelta
from typing import Any, get_args

from rainband import UsageError
from rainband.connectors.clickhouse.connection import CLICKHOUSE, ClickHouseConnection, quoted
from rainband.connectors.clickhouse.sink.values import column_of
from rainband.connectors.column_stores.table import ColumnStoreTable
from rainband.connectors.column_stores.values import Column
from rainband.formats.fields import Fields, without_none
from rainband.formats.plain import EPOCH, plain_type
from rainband.sources.messages import text_or_bytes
from rainband.tables.contract import Found

# By default, a query may have 256 KB and 50,000 elements.
PART_BYTES, PART_VALUES = 200_000, 2000
MERGES_ROWS = re.compile(r"(Replacing|Collapsing|Summing|Aggregating|Coalescing)MergeTree")
KEY_TYPE = re.compile(r"(?:(?:LowCardinality|Nullable)\()*+(?!Float|Array|Map|Tuple|Simple)(\w+)(?:\((\d))?")
FINER_THAN_PYTHON = re.compile(r"(?:Nullable\()?DateTime64\(([789])")
HAS_FINER = re.compile(r"DateTime64\([789]")


class ClickHouseTable(ColumnStoreTable):
    """Looks up rows in the ClickHouse table or view `name`, optionally qualified with its database.

    `url` has the form `clickhouse://user:password@host/database`. Alternatively, `secret` names a secret that contains
    the URL. `clickhouses://` connects over TLS, using the certificate files in `tls`. Each row is a dict of all columns
    (or only those in `columns`), or an instance of `of`. `key` should be a prefix of the table's ORDER BY. A composite
    key is a tuple. Tables that merge rows are read with FINAL.
    """

    _system, _connection_class = CLICKHOUSE, ClickHouseConnection

    def _find(self, clickhouse: ClickHouseConnection, keys: Sequence[Any]) -> Found:
        described = clickhouse.columns([*self.key, *self.columns])
        names = self.columns or [name for name, own in described.items() if own["default_kind"] != "EPHEMERAL"]
        key_columns = [column_of(name, described[name]["type"]) for name in self.key]
        if odd := [column for column in key_columns if not KEY_TYPE.match(column.type_name)]:
            raise UsageError(f"its key '{odd[0].name}' is a {odd[0].type_name}", "Use a key of another type")
        askers: dict[tuple[Any, ...], list[Any]] = {}
        literals: dict[tuple[Any, ...], str] = {}
        stored, found = self._stored(keys, key_columns)
        for key, parts in stored.items():
            if len(literal := f"({', '.join(map(_literal, key_columns, parts))})") > PART_BYTES:
                found.append((key, ValueError(f"the key {key!r:.80} is too long for a ClickHouse query")))
            else:
                literals[parts] = literal
                askers.setdefault(parts, []).append(key)
        selected = list(dict.fromkeys([*names, *self.key]))
        fine = {name: int(own[1]) for name in selected if (own := FINER_THAN_PYTHON.match(described[name]["type"]))}
        if nested := [name for name in selected if name not in fine and HAS_FINER.search(described[name]["type"])]:
            problem = f"its column '{nested[0]}' would lose the nanoseconds of its times"
            raise UsageError(problem, "Exclude it with columns, or read a view that converts it")
        final = "FINAL" if MERGES_ROWS.search((clickhouse.table(clickhouse.place) or {}).get("engine", "")) else ""
        columns, key_list = ", ".join(map(quoted, selected)), ", ".join(map(quoted, self.key))
        setting = clickhouse.client.server_settings.get("final")  # which reaches the tables behind a view
        options: dict[str, Any] = {
            "settings": {"final": 1} if setting and not setting.readonly else {},
            "query_formats": {"String": "bytes"},  # or the client turns what is not UTF-8 into hexadecimal digits
            "column_formats": dict.fromkeys(fine, "int"),
        }
        for part in _parts(literals.values(), len(key_columns)):
            query = f"SELECT {columns} FROM {clickhouse.place} {final} WHERE ({key_list}) IN ({part})"
            with clickhouse.failing():
                rows = list(clickhouse.client.query(query, **options).named_results())
            for row in rows:
                parts = tuple([row[own.name] if own.name in fine else own.stored(row[own.name]) for own in key_columns])
                found += [(key, _row(row, names, fine)) for key in askers.get(parts, ())]
        return found

    def _for_fields(self, rows: list[Any], fields: Fields) -> list[Any]:
        """A String also holds bytes. If they happen to be text, a field of bytes would take that for Base64."""
        names = list(rows[0]) if rows else []
        places = zip(fields.read, fields.places_in(names), strict=True)
        binary = [names[at] for field, own in places if _holds_bytes(field.type) for at in own]
        return [row | {name: _encoded(row[name]) for name in binary} for row in rows] if binary else rows


def _holds_bytes(annotation: Any) -> bool:
    """Whether it is bytes, or a list or dict of them."""
    own, parts = plain_type(annotation), get_args(without_none(annotation)[0])
    return own is bytes or (own in (list, dict) and bool(parts) and _holds_bytes(parts[-1]))


def _encoded(value: Any) -> Any:
    if type(value) is dict:
        return {key: _encoded(item) for key, item in value.items()}
    if type(value) is list:
        return list(map(_encoded, value))
    return value.encode() if type(value) is str else value


def _literal(column: Column, value: Any) -> str:
    """ClickHouse converts a text in the list after IN to the type of the column."""
    kind, places = KEY_TYPE.findall(column.type_name)[0]
    if kind == "DateTime64":
        return f"reinterpret(toInt64({value}), 'DateTime64({places})')"
    if kind == "DateTime":
        return str(value)
    if kind in ("Date", "Date32"):
        value = date(1970, 1, 1) + timedelta(value)
    elif kind == "Decimal":
        value = format(value, "f").rstrip("0").rstrip(".") if value != int(value) else int(value)
    data = value if type(value) is bytes else str(value).encode()
    return "'" + re.sub(rb"[^\w .:-]", lambda found: b"\\x%02x" % found[0][0], data).decode() + "'"


def _parts(keys: Iterable[str], values_per_key: int) -> Iterator[str]:
    part, size = list[str](), 0
    for text in keys:
        if part and (size + len(text) > PART_BYTES or len(part) * values_per_key >= PART_VALUES):
            yield ", ".join(part)
            part, size = [], 0
        part.append(text)
        size += len(text) + 2
    if part:
        yield ", ".join(part)


def _row(row: dict[str, Any], names: list[str], fine: dict[str, int]) -> Any:
    found = {name: _built_in(row[name]) for name in names}
    for name in found.keys() & fine:
        if found[name] is not None:
            microseconds, rest = divmod(found[name], 10 ** (fine[name] - 6))
            if rest:
                return ValueError(
                    f"its row in ClickHouse would lose the nanoseconds of '{name}'. Leave that column out"
                )
            found[name] = EPOCH + timedelta(microseconds=microseconds)
    return found


def _built_in(value: Any) -> Any:
    kind = type(value)
    if kind is bytes:
        return text_or_bytes(value)
    if kind is list or kind is tuple:
        return kind(map(_built_in, value))
    if kind is dict:
        return {_built_in(key): _built_in(item) for key, item in value.items()}
    if kind is datetime:
        return value.astimezone(UTC)
    return str(value) if kind.__module__ == "ipaddress" else value
