"""The statement that joins a table with numbered keys, so that the database says which key each row answers.

It is written as text, because SQLAlchemy would take longer to compile thousands of keys than the database to find them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rainband.connectors.database.table.key_columns import KeyColumn

PARAMETERS_MAX = 30_000  # SQLite takes 32,766
KEYS_MAX = 1000


class KeyJoin:
    """Each row of its result has the columns `selected`, the seconds of the `timestamps` among them, and then the
    number of its key."""

    def __init__(
        self, dialect: Any, stored: Any, keys: Sequence[KeyColumn], selected: Sequence[str], timestamps: Sequence[int]
    ) -> None:
        self.backend, self.keys = dialect.name, keys
        quote = dialect.identifier_preparer.quote
        self.table = dialect.identifier_preparer.format_table(stored)
        self.columns = [f"found.{quote(key.name)}" for key in keys]
        names = [f"found.{quote(name)}" for name in selected]
        self.selected = ", ".join([*names, *[f"UNIX_TIMESTAMP({names[at]})" for at in timestamps], "asked.n"])
        self.mark = "?" if dialect.paramstyle == "qmark" else "%s"

    def forms(self, values: Sequence[Any]) -> list[list[list[Any]]]:
        """For each column, the forms of each key, filled up with None to the same number."""
        columns = [values] if len(self.keys) == 1 else zip(*values, strict=True)
        found = [list(map(key.forms, column)) for key, column in zip(self.keys, columns, strict=True)]
        widths = [max(map(len, column)) for column in found]
        return [
            [forms + [None] * (width - len(forms)) for forms in column]
            for column, width in zip(found, widths, strict=True)
        ]

    @property
    def size(self) -> int:
        """How many keys one statement takes. In SQLite, a part of a key may have 60 forms."""
        return max(1, PARAMETERS_MAX // (60 * len(self.keys))) if self.backend == "sqlite" else KEYS_MAX

    def statement(self, values: Sequence[Any], reads_table: bool = True) -> tuple[str, tuple[Any, ...]]:
        """Its text and its parameters. Unless it `reads_table`, it only fails for keys that the database refuses."""
        forms = self.forms(values)
        names = [[f"k{at}_{form}" for form in range(len(column[0]))] for at, column in enumerate(forms)]
        conditions = [
            key.condition(column, [f"asked.{name}" for name in own])
            for key, column, own in zip(self.keys, self.columns, names, strict=True)
        ]
        flat = [name for own in names for name in own]
        if self.backend == "postgresql":
            return self._with_arrays([[one for (one,) in column] for column in forms], flat, conditions, reads_table)
        parameters = tuple([form for row in zip(*forms, strict=True) for own in row for form in own])
        marks, numbers = ", ".join([self.mark] * len(flat)), range(len(values))
        rest = f"{self.table} found ON {' AND '.join(conditions)}{'' if reads_table else ' LIMIT 0'}"
        if self.backend == "sqlite":
            rows = ", ".join([f"({number}, {marks})" for number in numbers])
            asked = f"WITH rainband_keys (n, {', '.join(flat)}) AS (VALUES {rows})"
            return f"{asked} SELECT {self.selected} FROM rainband_keys asked JOIN {rest}", parameters
        first = "SELECT 0 n, " + ", ".join([f"{self.mark} {name}" for name in flat])
        rows = " UNION ALL ".join([first, *[f"SELECT {number}, {marks}" for number in numbers[1:]]])
        return f"SELECT {self.selected} FROM ({rows}) asked STRAIGHT_JOIN {rest}", parameters

    def _with_arrays(
        self, arrays: list[list[Any]], names: list[str], conditions: list[str], reads_table: bool
    ) -> tuple[str, tuple[Any, ...]]:
        keys: Sequence[Any] = self.keys
        texts, parameters = f"CAST({self.mark} AS text[])", list(arrays)
        asked = f"unnest({', '.join([texts] * len(arrays))}) WITH ORDINALITY AS keys ({', '.join(names)}, n)"
        asked = f"(SELECT {', '.join(names)}, n - 1 AS n FROM {asked}) asked"
        if not reads_table:
            casts = [f"CAST({name} AS {key.sent_as}) IS NULL" for name, key in zip(names, keys, strict=True)]
            return f"SELECT {', '.join(casts)} FROM {asked}", tuple(parameters)
        # Unlike the condition of a join, this one also reaches the tables below a view with GROUP BY.
        for key, column, array in zip(keys, self.columns, arrays, strict=True):
            if not key.sent_as.endswith("[]"):
                conditions.append(f"{column} = ANY(CAST({self.mark} AS {key.sent_as}[]))")
                parameters.append(array)
        on = " AND ".join(conditions)
        return f"SELECT {self.selected} FROM {asked} JOIN {self.table} found ON {on}", tuple(parameters)
