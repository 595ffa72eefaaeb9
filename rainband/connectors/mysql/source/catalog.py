"""Describes the tables as they are now, and refuses those that cannot be followed."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from rainband import UsageError
from rainband.connectors.database.mysql_connection import Connection, quoted
from rainband.connectors.mysql.source.binlog import WantedTables
from rainband.connectors.mysql.source.renames import Moves
from rainband.connectors.mysql.source.statements import TableName
from rainband.connectors.mysql.source.table_maps import Layout
from rainband.connectors.mysql.source.values import INTEGER_TYPES
from rainband.sources.capture.changes import Change, Relation
from rainband.sources.capture.source import CaptureSource

NO_SUCH_DATABASE, NO_SUCH_TABLE = 1049, 1146
KEY_TYPES = {*INTEGER_TYPES, "decimal", "year", "char", "varchar", "binary", "varbinary", "uuid"}
KEY_TYPES |= {"date", "datetime", "timestamp"}
DELETE_CASCADE = re.compile(r"^  CONSTRAINT (.+?) FOREIGN KEY .* ON DELETE (?:CASCADE|SET NULL)", re.MULTILINE)
UPDATE_CASCADE = re.compile(r"^  CONSTRAINT .+? FOREIGN KEY .* ON UPDATE (?:CASCADE|SET NULL)", re.MULTILINE)
TEXT_TYPES = ("text", "mediumtext", "longtext")
BLOB_TYPES = ("tinyblob", "blob", "mediumblob", "longblob")
GROWING_TYPES = (("char", "varchar", *TEXT_TYPES), ("tinytext", *TEXT_TYPES), BLOB_TYPES)
SIZED_TYPES = ("varbinary", "decimal", "datetime", "timestamp", "time")
LABEL = re.compile(r"'(?:[^']|'')*'")


class ColumnType(NamedTuple):
    """`text` is a type such as "decimal(10,2) unsigned"."""

    text: str
    collation: str
    is_nullable: bool = True
    is_auto_increment: bool = False

    @property
    def kind(self) -> str:
        return re.split(r"\W", self.text)[0]

    @property
    def charset(self) -> str:
        return self.collation.partition("_")[0]

    def keeps_values_of(self, old: ColumnType) -> bool:
        """Whether an ALTER TABLE from the type `old` certainly leaves all values as they were."""
        if self.charset not in (old.charset, "utf8mb4") or (old.charset == "binary" and self.charset != "binary"):
            return False
        if self.kind == old.kind and self.kind in ("enum", "set"):
            labels = iter(LABEL.findall(self.text))
            return all(label in labels for label in LABEL.findall(old.text))  # in the same order
        if "unsigned" in self.text and "unsigned" not in old.text:
            return False
        if self.kind in INTEGER_TYPES and old.kind in INTEGER_TYPES:
            needs_sign = "unsigned" in old.text and "unsigned" not in self.text
            return INTEGER_TYPES.index(self.kind) >= INTEGER_TYPES.index(old.kind) + needs_sign
        is_grown = any(self.kind in kinds[kinds.index(old.kind) :] for kinds in GROWING_TYPES if old.kind in kinds)
        if (is_grown and self.kind in ("char", "varchar")) or (self.kind == old.kind and self.kind in SIZED_TYPES):
            old_length, *old_scale = re.findall(r"\d+", old.text.partition(" ")[0]) or ["0"]
            length, *scale = re.findall(r"\d+", self.text.partition(" ")[0]) or ["0"]
            return int(length) >= int(old_length) and scale == old_scale
        return is_grown or self.text == old.text

    def may_convert(self, old: ColumnType, stated_type: str, *, is_strict: bool) -> bool:
        """Whether an ALTER TABLE may have changed values. A later one may have replaced the type that it has stated."""
        if self.is_auto_increment and not old.is_auto_increment:  # which renumbers the rows that have 0 or NULL
            return True
        if old.is_nullable and not self.is_nullable and (not is_strict or self.kind == "timestamp"):
            return True
        stated = self._replace(text=stated_type or self.text)
        return not (stated.keeps_values_of(old) and self.keeps_values_of(stated))


class Table(NamedTuple):
    """A table as the catalog describes it. `path` is its quoted name.

    `cascades` has the foreign keys that change its rows when a parent row is deleted. `descending` has the columns of
    its key that the snapshot reads in descending order.
    """

    name: str
    path: str
    columns: dict[str, ColumnType]
    key: list[str]
    cascades: list[str]
    has_update_cascade: bool
    descending: tuple[str, ...]

    @property
    def key_order(self) -> str:
        """All that decides the order of its keys."""
        parts = {name: f"{name} {self.columns[name].kind} {self.columns[name].collation}" for name in self.key}
        return ", ".join([f"{part} DESC" if name in self.descending else part for name, part in parts.items()])


def describe(connection: Connection, name: str) -> Table | None:
    """The table, or None if it is missing. Raises UsageError if it cannot be followed."""
    path = ".".join(map(quoted, connection.locate(name)))
    try:
        definition = connection.run(f"SHOW CREATE TABLE {path}")[0][1]
        listed = connection.run(f"SHOW FULL COLUMNS FROM {path}")
        key_parts = [row for row in connection.run(f"SHOW INDEX FROM {path}") if row[2] == "PRIMARY"]
    except ConnectionError as error:
        if error.__cause__ and error.__cause__.args[0] in (NO_SUCH_DATABASE, NO_SUCH_TABLE):
            return None
        raise
    if not re.search(r"^\).* ENGINE=InnoDB\b", definition, re.MULTILINE):
        raise UsageError(f"{name} is not an InnoDB table", "Read a table with ENGINE=InnoDB")
    if re.search(r"^\).* WITH SYSTEM VERSIONING$", definition, re.MULTILINE):
        raise UsageError(f"the table {name} is system-versioned, so its log includes its history", "Read another table")
    if not key_parts:
        raise UsageError(f"the table {name} has no primary key", "Add one")
    columns = {
        column: ColumnType(
            text=text,
            collation=collation or "binary",
            is_nullable=nullable == "YES",
            is_auto_increment="auto_increment" in extra,
        )
        for column, text, collation, nullable, _, _, extra, *_ in listed
    }
    for _, _, _, _, column, _, _, prefix_length, *_ in key_parts:
        if prefix_length or columns[column].kind not in KEY_TYPES:
            what = f"a prefix of {column}" if prefix_length else f"the {columns[column].kind.upper()} column {column}"
            fix = "Use a key of whole columns with integers, decimals, strings, dates or UUIDs"
            raise UsageError(f"the primary key of {name} has {what}, by which its rows cannot be copied in order", fix)
    return Table(
        name=name,
        path=path,
        columns=columns,
        key=[row[4] for row in key_parts],
        cascades=DELETE_CASCADE.findall(definition),
        has_update_cascade=bool(UPDATE_CASCADE.search(definition)),
        descending=tuple([row[4] for row in key_parts if row[5] == "D"]),
    )


class Catalog(WantedTables):
    """The tables of a source. One that was dropped is None in `tables`.

    `misfits` has the reason for each table that the fields of the source do not fit now. `moves` has the `Moves` of
    each table at the reader's place in the log. The tables in `ascending` are copied in ascending order whatever their
    index is, because their snapshot began that way.
    """

    def __init__(
        self,
        connection: Connection,
        source: CaptureSource,
        *,
        ignores_case: bool = False,
        moves: Mapping[str, Moves] = {},
        ascending: Collection[str] = (),
    ) -> None:
        self.connection = connection
        self.source = source
        self.ignores_case = ignores_case
        self.moves = {name: moves.get(name, {}) for name in source.tables}
        self.ascending = ascending
        self.names = {self._fold(connection.locate(name)): name for name in source.tables}
        if len(self.names) < len(source.tables):
            raise UsageError(f"two of {source.tables} are the same table", "Name it once")
        self.tables: dict[str, Table | None] = {}
        self.misfits: dict[str, str] = {}
        for name in source.tables:
            self.refresh(name)

    def refresh(self, name: str) -> Table | None:
        """Look at a table again. Raises UsageError if it cannot be followed."""
        table = describe(self.connection, name)
        if table is not None and name in self.ascending:
            table = table._replace(descending=())
        self.tables[name] = table
        self.misfits.pop(name, None)
        if table is not None:
            rename = self.source.describe_rename(name, self.moves[name], table.columns)
            if misfit := rename or self.source.describe_misfit(name, table.columns):
                self.misfits[name] = misfit
        return table

    def check_columns(self) -> None:
        """Raise UsageError if a table lacks a wanted column."""
        for misfit in self.misfits.values():
            raise UsageError(misfit)

    def must_wait(self, change: Change) -> bool:
        """Whether a change lacks a wanted column, as its table does now. After a deploy, it may fit."""
        relation = change.relation
        if relation.name not in self.misfits:
            return False
        moves = self.moves[relation.name]
        return relation.is_outdated or bool(self.source.describe_rename(relation.name, moves, relation.columns))

    def existing(self, name: str) -> Table:
        if (table := self.tables[name]) is None:
            raise UsageError(f"{self.connection.server.name} has no table {name}", "Create it, or correct its name")
        return table

    def names_of(self, table: TableName) -> list[str]:
        database, wanted = self._fold(table)
        return [name for key, name in self.names.items() if key[0] == database and wanted in ("", key[1])]

    def layout(self, name: str, parse: Callable[[Mapping[str, str]], Layout]) -> Layout:
        table = self.refresh(name)
        layout = parse({column: kind.kind for column, kind in table.columns.items()} if table else {})
        self.annotate(layout.relation)
        return layout

    def annotate(self, relation: Relation) -> None:
        """Record in a relation how it compares with the table and with the fields."""
        name = relation.name
        table = self.tables[name]
        reader_columns = self.source.of_table(name).reader_columns(relation.columns)
        relation.reader_key = [place for place, column in enumerate(relation.columns) if column in reader_columns]
        key = [place for place, column in enumerate(relation.columns) if table and column in table.key]
        relation.identity = [*relation.key, *key, *relation.reader_key]
        relation.is_outdated = bool(self.source.describe_misfit(name, relation.columns))
        relation.lacks_key = table is None or len(key) < len(table.key)

    def _fold(self, table: TableName) -> TableName:
        return (table[0].lower(), table[1].lower()) if self.ignores_case else table


class StatementsOf(WantedTables):
    """Wants the statements that affect one table of a catalog, and no rows."""

    def __init__(self, catalog: Catalog, name: str) -> None:
        self.catalog = catalog
        self.name = name

    def names_of(self, table: TableName) -> list[str]:
        return [name for name in self.catalog.names_of(table) if name == self.name]

    def layout(self, name: str, parse: Callable[[Mapping[str, str]], Layout]) -> None:
        return None
