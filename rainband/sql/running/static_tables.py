"""Loads static tables, from files and databases, when a task starts."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from itertools import count
from typing import Any, NamedTuple

import duckdb

from rainband import Bolt, RainbandError, TopologyContext, Tuple
from rainband.sources import SqlSpout
from rainband.sql.connectors import model_of, own_option
from rainband.sql.database import Connection, Function, connect, reason, typed
from rainband.sql.plan import INPUT, WEIGHT, Static, Table, table_name
from rainband.sql.running.execution.bad_rows import ROW_ERRORS, by_halving, most_fail
from rainband.sql.running.execution.views import release_table, show_table
from rainband.sql.running.fixed_tables import ReadsTables, tables_in
from rainband.sql.running.scan.spout import TableSpout
from rainband.sql.running.tables import Arrow, combined, without
from rainband.sql.syntax import quote

log = logging.getLogger(__name__)
ATTEMPTS_MAX = 1000  # to find bad rows. With more of them, the query is more likely wrong, and every start is slow
CORRECT = "Correct its data, or put the expression into TRY(...)"
DIFFERENT_TYPES = f"The types differ: check that it compares and joins the right columns. {CORRECT}"


class BadRow(NamedTuple):
    table: str
    values: Any  # by the name of the column
    reason: str


class Statics:
    """Creates a table in DuckDB for each static query. `bad` are the rows that it had to leave out."""

    def __init__(self, connection: Connection, functions: Sequence[Function], context: TopologyContext) -> None:
        self.connection = connection
        self.functions = functions
        self.context = context
        self.bad: list[BadRow] = []

    def load(self, statics: Sequence[Static]) -> None:
        """Raises RainbandError."""
        tables = dict.fromkeys([table for static in statics for table in static.tables])
        rows = {table: combined(list(self._read(table))) if table.sample is None else table.sample for table in tables}
        for table in tables:
            self._fill(table, rows[table])
        for static in statics:
            try:
                self._compute(static)
            except duckdb.Error as error:
                if not any(self._without_bad_rows(static, table, rows[table]) for table in static.tables):
                    fix = DIFFERENT_TYPES if isinstance(error, duckdb.ConversionException) else CORRECT
                    raise RainbandError(f"a query over static tables failed: {reason(error)}", fix) from None
        for table in tables:
            self.connection.execute(f"DROP TABLE {quote(table_name(table))}")
        if self.bad:  # those that came after the first start get no dead letter
            first = self.bad[0]
            log.warning("bad static rows left out: %d, the first in %s: %s", len(self.bad), first.table, first.reason)

    def _read(self, table: Table) -> Iterator[Arrow]:
        spout = TableSpout(replace(table, spout=table.spout or database_spout(table)), self.functions)
        with closing(spout.make_source()) as source:
            source.start(replace(spout.source_context(self.context), is_alone=True))
            yield source.decoder.no_rows
            good, bad = 0, []
            for partition in source.partitions() or ():
                with closing(source.inner.open(partition, None)) as reader:
                    while not reader.ended:
                        if records := reader.read(own_option(table, "batch_rows")):
                            rows, errors = source.decoder.decode([source.block_of(records)])
                            good += len(rows)
                            bad += errors if table.is_database else []  # the spout of a file makes its own letters
                            yield rows.filter(rows[WEIGHT].to_numpy() > 0) if table.replaces else rows
            source.report_changed_rows()
            source.context._envelope_check.report()
        if len(bad) > good:
            raise RainbandError(f"most rows of {table.name} are bad: {bad[0][2]}", "Correct the type in CREATE TABLE")
        self.bad += [BadRow(table.name, block.raw(at), str(error)) for block, at, error in bad if block.raw]

    def _fill(self, table: Table, rows: Arrow) -> None:
        create = f"CREATE OR REPLACE TEMP TABLE {quote(table_name(table))}"
        show_table(self.connection, INPUT, rows)
        self.connection.execute(f"{create} AS SELECT {typed(table.shown)} FROM {INPUT}")
        release_table(self.connection, INPUT)

    def _compute(self, static: Static) -> None:
        self.connection.execute(f"CREATE OR REPLACE TEMP TABLE {static.name} AS {static.sql}")
        if static.check:
            self.connection.execute(static.check).fetchall()

    def _without_bad_rows(self, static: Static, table: Table, rows: Arrow) -> bool:
        """Compute it without those rows of one table that fail alone. Returns whether these were few, and to blame."""
        attempts = count()

        def compute(chosen: Arrow) -> None:
            self._fill(table, chosen)
            self._compute(static)

        def attempt(chosen: Arrow) -> None:
            if next(attempts) > ATTEMPTS_MAX:
                raise TimeoutError
            compute(chosen)

        found: list[BadRow] = []
        with suppress(*ROW_ERRORS, TimeoutError):
            attempt(rows[:0])
            if most_fail(lambda chosen: compute(rows.take(list(chosen))), len(rows)):
                raise TimeoutError  # as halving would find out much later
            bad = by_halving(lambda chosen: attempt(rows.take(list(chosen))), range(len(rows)))
            if len(bad) <= len(rows) / 2:
                attempt(without(rows, list(bad)))
                found = [BadRow(table.name, rows.slice(index, 1).to_pylist()[0], why) for index, why in bad.items()]
        self._fill(table, rows)
        self.bad += [row for row in found if row not in self.bad]
        return bool(found)


def database_spout(table: Table) -> SqlSpout:
    import sqlalchemy  # slow to import

    options, table = table.options, table.as_in_source()
    schema, _, name = options.get("table", table.name).rpartition(".")
    stored = sqlalchemy.table(
        name, *map(sqlalchemy.column, table.columns), schema=options.get("schema") or schema or None
    )
    where = {option: options[option] for option in ("url", "secret") if option in options}
    return SqlSpout(sqlalchemy.select(stored), of=model_of(table.columns), **where)


class StaticLetters(ReadsTables, Bolt):
    """Many tasks load a static table, at each start. This bolt gets one tuple ever, so a bad row is one dead letter."""

    def __init__(self, statics: Sequence[Static], functions: Sequence[Function]) -> None:
        self.statics = statics
        self.functions = functions

    def _connector_tables(self) -> list[Table]:
        return tables_in(self.statics)

    def prepare(self, context: TopologyContext) -> None:
        self.context = context
        with closing(connect(self.functions)) as connection:
            loaded = Statics(connection, self.functions, context)
            loaded.load(self.statics)
        self.bad = loaded.bad

    def execute(self, tup: Tuple) -> None:
        for table, values, why in self.bad:
            self.context.dead_letter(tuple(values.values()), why, fields=tuple(values), origin=table, state=table)

    def rows_of_letter(self, values: Sequence[object], state: str) -> list[Sequence[object]]:
        raise ValueError(f"{state} is a static table: correct the row there, and deploy again")
