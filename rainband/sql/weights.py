"""SQL over rows with weights. A weight of 1 adds a row, -1 takes it back, and the weights of equal rows add up."""

from __future__ import annotations

from collections.abc import Iterable

from rainband.sql.database import typed
from rainband.sql.plan import HASH, SUMMARY, WEIGHT, Columns
from rainband.sql.syntax import listed


def scan(table: str, columns: Columns, *more: str) -> str:
    """A subquery for one of the tables that a step is given."""
    return f"(SELECT {typed(columns, HASH, WEIGHT, *more)} FROM {table})"


def together(*sources: str) -> str:
    return f"({' UNION ALL BY NAME '.join([f'SELECT * FROM {source}' for source in sources])})"


def negated(source: str) -> str:
    return f"(SELECT * REPLACE (-{WEIGHT} AS {WEIGHT}) FROM {source})"


def netted(source: str, names: Iterable[str]) -> str:
    """Equal rows become one, and those whose weights cancel disappear."""
    by, total = listed(names, HASH), f"sum({WEIGHT})"
    return f"(SELECT {by}, CAST({total} AS BIGINT) AS {WEIGHT} FROM {source} GROUP BY {by} HAVING {total} <> 0)"


def repeated(source: str) -> str:
    """Each row as often as its weight says, and then with the weight 1."""
    copies = f"(SELECT *, unnest(range({WEIGHT})) AS __copy FROM {source})"
    return f"(SELECT * EXCLUDE (__copy) REPLACE (1::BIGINT AS {WEIGHT}) FROM {copies})"


def summary(columns: Columns) -> str:
    """The summary that a step has kept for the keys of its batch."""
    return netted(scan(SUMMARY, columns), columns)


def replacing(new: str, columns: Columns) -> str:
    """The statement for the changes that turn that summary into the rows `new`."""
    rows = f"(SELECT {typed(columns, HASH, WEIGHT)} FROM {new})"
    return f"SELECT * FROM {netted(together(rows, negated(scan(SUMMARY, columns))), columns)}"
