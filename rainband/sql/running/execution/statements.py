"""Executes a statement again and again, on other Arrow tables each time.

DuckDB plans a prepared statement anew if it scans a table, and for few rows that is most of the cost. So small tables
come from a function instead, which is slower per row, but lets it keep the plan.
"""

from __future__ import annotations

import warnings
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any

import duckdb
import pyarrow as pa

from rainband.sql.database import FUNCTION_NUMBERS, Connection
from rainband.sql.running.execution.views import release_table, show_table
from rainband.sql.running.tables import Arrow
from rainband.sql.syntax import quote

FEW_ROWS = 2000
RUNS_BEFORE_KEEPING = 3  # so that a query over a small file is not prepared twice
BYTES_PER_CHARACTER = 1000  # so many are copied in the time in which a character of a statement is planned
RARE_TYPES = ("null", "dictionary", "union", "extension")  # which a function cannot return as they are

Tables = Mapping[str, Arrow]


class Statement:
    """Its results must be fetched before the connection runs anything else."""

    def __init__(self, connection: Connection, sql: str) -> None:
        self.connection = connection
        self.sql = sql
        self.has_join = "JOIN" in sql
        self.small_runs = 0
        self.kept: KeptPlan | None = None

    @cached_property
    def execute(self) -> Any:
        """It is prepared at its first use, when its tables are there."""
        return _prepared(self.connection, self.sql)

    def scan(self, tables: Tables) -> Any:
        """Always in the same way, as the search for bad rows needs it."""
        for name, table in tables.items():
            show_table(self.connection, name, table)
        try:
            return self.connection.execute(self.execute)
        finally:
            for name in tables:
                release_table(self.connection, name)

    def run(self, tables: Tables) -> Any:
        """In the cheapest way."""
        if any(len(table) > FEW_ROWS for table in tables.values()):
            return self.scan(tables)
        return self._run_small(tables)

    def fetch(self, tables: Tables) -> Arrow:
        """The result of a statement that reads all columns of its tables, and no others.

        The longer it is, the more rows count as few. But not for a join, whose kept plan suits only few rows.
        """
        size = sum([table.nbytes for table in tables.values() if len(table) > FEW_ROWS])
        is_small = size <= BYTES_PER_CHARACTER * len(self.sql) and not self.has_join
        try:
            return (self._run_small(tables) if is_small else self.run(tables)).to_arrow_table()
        finally:
            if self.kept:
                self.kept.lists.clear()

    def _run_small(self, tables: Tables) -> Any:
        self.small_runs += 1
        if self.small_runs == RUNS_BEFORE_KEEPING and all(map(_is_plain, tables.values())):
            with suppress(duckdb.Error):  # then it is scanned, which only costs more
                self.kept = KeptPlan(self.connection, self.sql, tables)
        return self.kept.run(tables) if self.kept and self.kept.fits(tables) else self.scan(tables)


class KeptPlan:
    """The statement for tables with the same columns as these."""

    def __init__(self, connection: Connection, sql: str, tables: Tables) -> None:
        self.connection = connection
        self.schemas = {name: table.schema for name, table in tables.items()}
        self.lists: dict[str, Any] = {}
        views = ", ".join([f"{name} AS NOT MATERIALIZED ({self._view(name, table)})" for name, table in tables.items()])
        self.execute = _prepared(connection, f"WITH {views} {sql}")

    def _view(self, name: str, table: Arrow) -> str:
        connection: Any = self.connection
        kinds = zip(table.column_names, connection.from_arrow(table).types, strict=True)
        result = f"STRUCT({', '.join([f'{quote(column)} {kind}' for column, kind in kinds])})[]"
        function, lists = f"__rows{next(FUNCTION_NUMBERS)}", self.lists  # the database outlives this object
        connection.create_function(function, lambda _: lists[name], ["INT"], result, type="arrow", side_effects=True)
        return f"SELECT unnest({function}(0), max_depth := 2)"

    def fits(self, tables: Tables) -> bool:
        return all(table.schema == self.schemas[name] for name, table in tables.items())

    def run(self, tables: Tables) -> Any:
        for name, table in tables.items():
            rows = pa.StructArray.from_arrays([column.combine_chunks() for column in table.columns], table.column_names)
            self.lists[name] = pa.ListArray.from_arrays([0, len(table)], rows)
        return self.connection.execute(self.execute)


def _prepared(connection: Connection, sql: str) -> Any:
    name = f"statement{next(FUNCTION_NUMBERS)}"
    connection.execute(f"PREPARE {name} AS {sql}")
    # The relation that DuckDB recommends instead makes the same copy of a prepared statement's rows, and costs more.
    warnings.filterwarnings("ignore", "Arrow output on a DB-API result")
    (statement,) = connection.extract_statements(f"EXECUTE {name}")
    return statement


def _is_plain(table: Arrow) -> bool:
    return not any(rare in str(kind) for kind in table.schema.types for rare in RARE_TYPES)
