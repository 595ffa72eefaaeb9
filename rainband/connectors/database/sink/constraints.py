"""The foreign keys and unique columns among the tables of one transaction."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cached_property

import sqlalchemy as sql
from sqlalchemy import Connection

from rainband.connectors.database.sink.database import Table

PASSIVE = ("", "NO ACTION", "RESTRICT")


class Constraints:
    """Tables are matched by name only. A namesake in another schema costs a retry at most."""

    def __init__(self, connection: Connection, tables: Sequence[Table]) -> None:
        self.tables = tables
        self.versions = [table.version for table in tables]
        names = {table.name.lower() for table in tables}
        self.parents: dict[Table, set[str]] = {table: set() for table in tables}
        self.referring: dict[Table, list[str]] = {table: [] for table in tables}  # the columns of its foreign keys
        self.followed: set[tuple[str, str]] = set()  # tables and columns whose update would change other rows
        self.cascades = False  # whether a deletion changes other rows
        for table in [table for table in tables if table.columns]:
            for key in sql.inspect(connection).get_foreign_keys(table.name, table.schema):
                parent, options = key["referred_table"].lower(), key.get("options", {})
                if parent not in names:
                    continue
                self.parents[table].add(parent)
                self.referring[table] += key["constrained_columns"]
                self.cascades |= options.get("ondelete", "").upper() not in PASSIVE
                if options.get("onupdate", "").upper() not in PASSIVE:
                    self.followed.update([(parent, column) for column in key["referred_columns"]])

    @property
    def is_outdated(self) -> bool:
        return self.versions != [table.version for table in self.tables]

    @cached_property
    def parents_first(self) -> list[Table]:
        """In a cycle, the order of the script decides."""
        ordered: list[Table] = []
        left = list(self.tables)
        while left:
            waiting = {table.name.lower() for table in left}
            free = [table for table in left if self.parents[table] & waiting <= {table.name.lower()}]
            ordered.append((free or left)[0])
            left.remove(ordered[-1])
        return ordered

    def is_parent(self, table: Table) -> bool:
        return any(table.name.lower() in parents for parents in self.parents.values())

    def unique_columns(self, connection: Connection, table: Table) -> list[list[str]]:
        """For each unique index besides the key, the columns whose value may be changed for a moment."""
        indexes = list(table.unique)
        if connection.dialect.name == "postgresql":  # where an index may be partial, or on an expression
            for index in sql.inspect(connection).get_indexes(table.name, table.schema):
                words = set(re.findall(r"\w+", " ".join(index.get("expressions", ()))))
                columns = table.columns.keys() & {*words, *index["column_names"]}
                if index["unique"] and columns not in indexes:
                    indexes.append(columns)
        fixed = {*table.key, *[column for name, column in self.followed if name == table.name.lower()]}
        others = [index for index in indexes if not index.issuperset(table.key)]
        return [[name for name in table.columns if name in index and name not in fixed] for index in others]


def is_referred_to(connection: Connection, table: Table) -> bool:
    """Whether any table of its schema has a foreign key to it."""
    found = sql.inspect(connection).get_multi_foreign_keys(table.schema)
    return any(key["referred_table"].lower() == table.name.lower() for keys in found.values() for key in keys)
