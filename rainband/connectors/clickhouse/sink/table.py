"""Converts tuples for a table of ClickHouse as it is now, and inserts them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any
from uuid import uuid4

from msgspec import UnsetType

from rainband import Tuple, UsageError
from rainband.connectors.clickhouse.connection import ClickHouseConnection, ServerError, quoted
from rainband.connectors.clickhouse.sink.values import column_of
from rainband.connectors.column_stores.values import Column
from rainband.formats.plain import Columns, columns_of, runs_of
from rainband.sinks.table_sink import Deletions

# They override the user's profile, so that an insert is one block, which is stored when the server answers.
SETTINGS = {
    "async_insert": 0, "deduplicate_blocks_in_dependent_materialized_views": 1, "deduplicate_insert": "enable",
    "distributed_foreground_insert": 1, "insert_deduplicate": 1, "max_insert_block_size": 2**30,
    "max_insert_threads": 1, "max_partitions_per_insert_block": 0, "min_insert_block_size_bytes": 0,
    "min_insert_block_size_rows": 2**30,
}  # fmt: skip
COPY = "rainband_copy"
NAME = re.compile(r"`(?:[^`\\]|\\.)*`|'(?:[^'\\]|\\.)*'|[^\s,()]+")
REPLACING = re.compile(rf"\w*ReplacingMergeTree(?:\(((?:{NAME.pattern}|, )*+)\))?")
TEXT = r"'(?:[^'\\]|\\.)*'"
REPLICATED = re.compile(rf"^(?:Replicated|Shared)(\w*MergeTree)\({TEXT}, {TEXT}(?:, )?")
KEYED_TABLE = (
    "Create it with ENGINE = ReplacingMergeTree(version, deleted), with a UInt64 and a UInt8, ORDER BY the key"
)


class Table:
    """The table as it is now, for tuples with any of the `field_lists`. Raises UsageError if it cannot take them.

    In a keyed table, the sink fills the columns `version` and `deleted`, if they have a name.
    """

    def __init__(
        self,
        clickhouse: ClickHouseConnection,
        key: Sequence[str],
        deletions: Deletions,
        field_lists: list[tuple[str, ...]],
    ) -> None:
        self.clickhouse = clickhouse
        self.key = key
        self.delete_if = delete_if = deletions.delete_if
        self.settings: dict[str, object] = {
            name: value for name, value in SETTINGS.items() if name in clickhouse.client.server_settings
        }
        names = [name for fields in field_lists for name in fields if name not in delete_if]
        self.described = described = clickhouse.columns(names)
        self.about = clickhouse.table(clickhouse.place) or {}
        if computed := [name for name in names if described[name]["default_kind"] in ("MATERIALIZED", "ALIAS")]:
            raise UsageError(f"{clickhouse.place} computes its column '{computed[0]}'", "Do not emit that field")
        self.columns = {name: column_of(name, described[name]["type"]) for name in names}
        self.has_mixed_fields = len(set(map(frozenset, field_lists))) > 1
        self.keeps_rows = self.about.get("engine") == "MergeTree"
        self.version = self.deleted = ""
        self.decisive = set(key)  # the columns that say which row a deletion replaces
        if key:
            self._check_replacing()
        if deletions.truncate_if and not self.version:
            problem = f"truncate_if needs a version column that the sink fills, and {clickhouse.place} has none"
            raise UsageError(problem, "Make it a UInt64 without a default, and emit no field of its name")

    def _check_replacing(self) -> None:
        place, described = self.clickhouse.place, self.described
        if not (engine := REPLACING.match(self.about["engine_full"])):
            raise UsageError(f"{place} has the engine {self.about['engine']}, which does not replace rows", KEYED_TABLE)
        order = self.about["sorting_key"]
        if set(_names(order)) != set(self.key) or "(" in NAME.sub("", order):
            raise UsageError(f"{place} replaces rows by ({order}), not by the key {list(self.key)}", KEYED_TABLE)
        if moving := [name for name, own in described.items() if own["is_in_partition_key"] and name not in self.key]:
            problem = f"{place} is partitioned by '{moving[0]}', so merges would keep replaced rows"
            raise UsageError(problem, "Partition it only by key columns")
        version, deleted, *_ = *_names(engine[1] or ""), "", ""
        if self.delete_if and not deleted:
            raise UsageError(f"{place} has no column that marks deleted rows", KEYED_TABLE)
        self.deleted = deleted if self.delete_if else ""
        self.decisive.add(version)
        if version and version not in self.columns and described[version]["type"] == "UInt64":
            self.version = "" if described[version]["default_kind"] else version

    def store_partitions_together(self) -> None:
        """Let the server check the rows of all partitions of an insert before it stores any, which takes memory."""
        if (name := "max_insert_delayed_streams_for_parallel_write") in self.clickhouse.client.server_settings:
            self.settings[name] = 2**30

    def inserts(self, tups: Sequence[Tuple]) -> list[Columns]:
        """The values by column, apart for each set of fields. Raises ValueError if a value does not fit."""
        if self.key and self.has_mixed_fields:  # several inserts cannot keep the order of a key's rows
            tups = list({self._identity(tup): tup for tup in tups}.values())
        found: dict[frozenset[str], Columns] = {}
        for run in runs_of(tups):
            given = columns_of(run)
            joined = found.setdefault(frozenset(given), {})
            for name, values in given.items():
                joined.setdefault(name, []).extend(values)
        return list(map(self._stored, found.values()))

    def _identity(self, tup: Tuple) -> str:
        return repr([self.columns[name].stored(tup[name]) for name in self.decisive if name in tup.fields])

    def _stored(self, given: Columns) -> Columns:
        marks = [[each == mark for each in given.pop(name)] for name, mark in self.delete_if.items()]
        deletes, stored = list(map(all, zip(*marks, strict=True))), Columns()
        for name, values in given.items():
            column = self.columns[name]
            if self.key and UnsetType in set(map(type, values)):
                kept = [each for at, each in enumerate(values) if not (deletes and deletes[at])]
                if UnsetType in set(map(type, kept)):
                    raise ValueError(f"'{name}' is UNSET, but ClickHouse replaces whole rows")
            if any(deletes) and name not in self.decisive:
                pairs = zip(values, deletes, strict=True)
                stored[name] = [_or_zero(column, each) if gone else column.stored(each) for each, gone in pairs]
            else:
                stored[name] = column.all_stored(values)
        return stored | ({self.deleted: list(map(int, deletes))} if self.deleted else {})

    def insert(self, name: str, columns: Columns, stamp: int, **settings: object) -> None:
        if self.version:
            columns = columns | {self.version: [stamp] * len(columns[self.key[0]])}
        types = [self.described[each]["type"] for each in columns]
        values = list(columns.values())
        try:
            with self.clickhouse.failing():
                self.clickhouse.client.insert(
                    name, values, list(columns), column_type_names=types, column_oriented=True,
                    settings=self.settings | settings,
                )  # fmt: skip
        finally:
            values.clear()  # the client leaves this list in a reference cycle

    def delete_all(self, stamp: int) -> None:
        """Mark the rows of all batches before `stamp` as deleted. A late repeat of TRUNCATE would delete newer ones."""
        place, version, deleted = self.clickhouse.place, quoted(self.version), quoted(self.deleted)
        stored = [name for name, own in self.described.items() if own["default_kind"] in ("", "DEFAULT")]
        kept = ", ".join([quoted(name) for name in stored if name not in (self.version, self.deleted)])
        older = f"SELECT {kept}, {stamp - 1}, 1 FROM {place} FINAL WHERE {version} < {stamp}"
        # Blocks of the default size, because the table may be larger than the server's memory.
        settings = {name: value for name, value in self.settings.items() if "block_size" not in name}
        statement = f"INSERT INTO {place} ({kept}, {version}, {deleted}) {older}"
        self.clickhouse.run(statement, **settings, insert_deduplication_token=uuid4().hex)

    def insert_missing(self, columns: Columns, after_part: int, **settings: object) -> None:
        """Insert the rows of each partition of which one is not in the parts with a higher number."""
        place, names = self.clickhouse.place, ", ".join(map(quoted, columns))
        row, partition = (
            f"sipHash128(toString(tuple({names})))",
            f"toString(tuple(0, {self.about['partition_key'] or 0}))",
        )
        is_newer = f"toUInt64(splitByChar('_', _part)[3]) > {after_part}"
        stored = f"SELECT {row} FROM {place} WHERE {is_newer} AND {row} IN (SELECT {row} FROM {COPY})"
        missing = f"{partition} IN (SELECT {partition} FROM {COPY} WHERE {row} NOT IN ({stored}))"
        with self.copy("Memory") as session:
            self.insert(COPY, columns, 0, session_id=session)
            statement = f"INSERT INTO {place} ({names}) SELECT {names} FROM {COPY} WHERE {missing}"
            self.clickhouse.run(statement, **self.settings, **settings, session_id=session)

    @property
    def trial_engine(self) -> str:
        """An engine for COPY that refuses the same rows, by the table's keys, signs and TTL, and tells no replica."""
        if not self.about["engine"].endswith("MergeTree"):
            return "Null"
        return REPLICATED.sub(r"\1(", self.about["engine_full"])

    @contextmanager
    def copy(self, engine: str) -> Iterator[str]:
        """A session that has the empty table COPY, with the same columns and constraints."""
        session = uuid4().hex
        self.clickhouse.run(
            f"CREATE TEMPORARY TABLE {COPY} AS {self.clickhouse.place} ENGINE = {engine}", session_id=session
        )
        try:
            yield session
        finally:
            with suppress(ServerError):
                self.clickhouse.run(f"DROP TEMPORARY TABLE {COPY}", session_id=session)


def _names(text: str) -> list[str]:
    """The names of columns in a list of ClickHouse, without texts such as the path of a replicated table."""
    found = [name for name in NAME.findall(text) if not name.startswith("'")]
    return [re.sub(r"\\(.)", r"\1", name[1:-1]) if name.startswith("`") else name for name in found]


def _or_zero(column: Column, value: object) -> Any:
    """A deletion is a row too, but nobody reads its other values."""
    try:
        return column.stored(value)
    except ValueError:
        return column.fit.zero
