"""Runs the statements of a plan on Arrow tables, and sets apart the rows on which they fail."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, TypeVar

import numpy as np
import pyarrow as pa

from rainband.sql.database import Connection, empty, reason
from rainband.sql.plan import (
    ARRIVAL,
    DUE,
    GROUP,
    INPUT,
    LATEST_OF_GROUP,
    NUMBER,
    RELEASED,
    TIME,
    WATERMARK,
    WEIGHT,
    Holding,
    side_name,
)
from rainband.sql.running.execution.bad_rows import ROW_ERRORS, bad_rows, by_halving
from rainband.sql.running.execution.broken_functions import BROKEN_ROWS, FunctionWatch
from rainband.sql.running.execution.narrowing import NarrowingStatement
from rainband.sql.running.execution.row_order import sort_like, sort_pairs
from rainband.sql.running.execution.statements import FEW_ROWS, Statement, Tables
from rainband.sql.running.execution.views import show_table
from rainband.sql.running.tables import Arrow, with_column, without

Result = TypeVar("Result")
SAMPLE_ROWS = 200


def as_table(relation: Any) -> Arrow:
    return relation.to_arrow_table()


def as_rows(relation: Any) -> list[tuple[Any, ...]]:
    rows: list[tuple[Any, ...]] = relation.fetchall()
    return rows


class Step:
    """Statements that read the same table."""

    def __init__(
        self, connection: Connection, statements: Sequence[str], watches: Sequence[FunctionWatch] = ()
    ) -> None:
        self.watches = watches
        self.connection = connection
        self.statements = statements
        self.prepared = [NarrowingStatement(connection, sql) for sql in statements]

    def compute(
        self, table: Arrow, fetch: Callable[[Any], Result], known: dict[int, str] | None = None
    ) -> tuple[list[Result], dict[int, str]]:
        """The result of each statement, and by their index the errors of the rows that were left out of all.

        These include the errors that are `known` already.
        """
        known = known or {}
        for name in sorted({WATERMARK, TIME}.difference(table.column_names)):
            table = table.append_column(name, pa.nulls(len(table), pa.int64()))
        if WEIGHT not in table.column_names:
            table = with_column(table, WEIGHT, np.ones(len(table), np.int64))
        table = with_column(table, NUMBER, np.arange(len(table)))

        def run(rows: Arrow) -> list[Result]:
            return [fetch(statement.scan({INPUT: rows})) for statement in self.prepared]

        def attempt(indexes: Sequence[int]) -> None:
            run(table.take(np.array(indexes, int)))

        try:
            good = without(table, list(known))
            return [fetch(statement.run({INPUT: good})) for statement in self.prepared], known
        except ROW_ERRORS:
            if any(watch.calls.refusal for watch in self.watches):
                raise
            table = table.combine_chunks()  # or each attempt would do that again
            attempt([])  # raises if no row is to blame
            self._try_sample(table, fetch)
            show_table(self.connection, INPUT, table)
            bad = bad_rows(self.connection, self.statements, attempt, len(table)) | known
        return run(without(table, list(bad))), dict(sorted(bad.items()))

    def _try_sample(self, table: Arrow, fetch: Callable[[Any], object]) -> None:
        """Raises the error of a broken function. To let it fail for every row of a large batch would take a minute."""
        suspects = [watch for watch in self.watches if watch.raises and not watch.has_returned]
        if suspects and len(table) > SAMPLE_ROWS:
            _, bad = self.compute(table.take(np.linspace(0, len(table) - 1, SAMPLE_ROWS, dtype=int)), fetch)
            for watch in suspects:
                if min(len(bad), watch.raises) >= BROKEN_ROWS:
                    watch.check(len(bad))


def _named(sides: Sequence[Arrow]) -> Tables:
    return {side_name(number): table for number, table in enumerate(sides)}


def _widened(table: Arrow | None, nothing: Arrow) -> Arrow:
    """Rows that an earlier release has kept may lack an internal column."""
    if table is None:
        return nothing
    present = table.column_names
    for field in nothing.schema:
        if field.name not in present:
            table = table.append_column(field, pa.nulls(len(table), field.type))
    return table


class Release:
    """Makes the results of a stage from the rows that it has released."""

    def __init__(self, connection: Connection, holding: Holding) -> None:
        self.holding = holding
        self.statement = Statement(connection, holding.release)
        # For a few rows, the window function that finds each group's latest total is a large part of the cost.
        self.of_distinct_groups = Statement(connection, holding.release.replace(LATEST_OF_GROUP, "true"))
        self.no_rows = [as_table(connection.sql(empty({**side.columns, **RELEASED}))) for side in holding.sides]

    def results(self, sides: Sequence[Arrow | None]) -> tuple[Arrow, list[tuple[Arrow, str]]]:
        """The results, and the rows of each key that has none, with the error. A sum may overflow, for example."""
        tables = [_widened(table, nothing) for table, nothing in zip(sides, self.no_rows, strict=True)]
        ordering = self.holding.ordering
        if ordering is None:
            return self._compute(tables)
        if self.holding.kind == "join":
            pairs, failed = self._compute([with_column(table, ARRIVAL, np.arange(len(table))) for table in tables])
            return sort_pairs(pairs, ordering), failed
        results, failed = self._compute(tables)
        names = list(self.holding.sides[0].columns)
        return sort_like(results, tables[0], names, by_first=self.holding.keeps_first), failed

    def _compute(self, tables: list[Arrow]) -> tuple[Arrow, list[tuple[Arrow, str]]]:
        try:
            return as_table(self._statement_for(tables[0]).run(_named(tables))), []
        except ROW_ERRORS as error:
            if self.holding.answers_empty:
                return self._of_all_input(tables, reason(error))
        groups, count = self._groups(tables)

        def rows_of(chosen: Sequence[int]) -> list[Arrow]:
            return [table.filter(np.isin(own, chosen)) for table, own in zip(tables, groups, strict=True)]

        bad = by_halving(lambda chosen: self._run(rows_of(chosen)), range(count))
        failed = [(table, error) for group, error in bad.items() for table in rows_of([group])]
        return self._run(rows_of([group for group in range(count) if group not in bad])), failed

    def _statement_for(self, table: Arrow) -> Statement:
        if self.holding.kind == "totals" and len(table) <= FEW_ROWS and len(table[GROUP].unique()) == len(table):
            return self.of_distinct_groups
        return self.statement

    def _of_all_input(self, tables: list[Arrow], error: str) -> tuple[Arrow, list[tuple[Arrow, str]]]:
        """Without the rows of the first side that fail alone. If that does not help, there is no result at all."""
        first, *others = tables
        if self.holding.kind == "all":
            with suppress(*ROW_ERRORS):
                self._run([first[:0], *others])
                bad = by_halving(lambda chosen: self._run([first.take(list(chosen)), *others]), range(len(first)))
                failed = [(first.slice(index, 1), why) for index, why in bad.items()]
                return self._run([without(first, list(bad)), *others]), failed
        return pa.table({}), [(table, error) for table in tables]

    def _run(self, tables: Sequence[Arrow]) -> Arrow:
        return as_table(self.statement.scan(_named(tables)))

    def _groups(self, tables: Sequence[Arrow]) -> tuple[list[list[int]], int]:
        """For each row the number of its group, and how many there are. No result depends on two groups."""
        window = [DUE] if self.holding.kind == "group" and not self.holding.period else []
        numbers: dict[str, int] = {}
        keys = [
            table.select([*side.keys, *window]).to_pylist()
            for table, side in zip(tables, self.holding.sides, strict=True)
        ]
        return [[numbers.setdefault(repr(key.values()), len(numbers)) for key in own] for own in keys], len(numbers)
