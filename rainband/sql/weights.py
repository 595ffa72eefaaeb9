"""SQL over rows with weights. A weight of 1 adds a row, -1 takes it back, and the weights of equal rows add up."""

from __future__ import annotations

import re

from rainband.sql.database import typed
from rainband.sql.plan import HASH, SUMMARY, WEIGHT, Columns
from rainband.sql.syntax import listed, quote


def scan(table: str, columns: Columns, *more: str) -> str:
    """A subquery for one of the tables that a step is given."""
    return f"(SELECT {typed(columns, HASH, WEIGHT, *more)} FROM {table})"


def together(*sources: str) -> str:
    return f"({' UNION ALL BY NAME '.join([f'SELECT * FROM {source}' for source in sources])})"


def negated(source: str) -> str:
    return f"(SELECT * REPLACE (-{WEIGHT} AS {WEIGHT}) FROM {source})"


def exactly(columns: Columns, *more: str) -> str:
    """What to GROUP BY so that only the same rows meet. 30 days equal 1 month, and 0.0 equals -0.0, but are not it."""
    apart = [
        f"signbit({quote(name)})" if kind in ("DOUBLE", "FLOAT") else f"CAST({quote(name)} AS VARCHAR)"
        for name, kind in columns.items()
        if re.search(r"\b(INTERVAL|DOUBLE|FLOAT)\b", kind)
    ]
    return listed(columns, *more, *apart)


def netted(source: str, columns: Columns) -> str:
    """The same rows become one, and those whose weights cancel disappear."""
    total = f"sum({WEIGHT})"
    items = listed(columns, HASH, f"CAST({total} AS BIGINT) AS {WEIGHT}")
    return f"(SELECT {items} FROM {source} GROUP BY {exactly(columns, HASH)} HAVING {total} <> 0)"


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
