"""Copies a table in chunks, in the order of its key. Only the server compares keys, because of their collations."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from itertools import compress
from uuid import UUID

from rainband import UsageError
from rainband.connectors.database.mysql_connection import Connection, quoted
from rainband.connectors.mysql.source.catalog import Catalog, ColumnType, Table
from rainband.connectors.mysql.source.values import selected_loader
from rainband.errors.kinds import with_reason
from rainband.sources.capture.changes import DELETE, SNAPSHOT, Change, Relation, Transaction

CHUNK_ROWS = 5000
CHUNK_BYTES = 16 << 20
COMPARISONS_PER_QUERY = 500

Key = tuple[str, ...]
"""The values of a primary key as SQL literals, which is also how positions store them."""


@dataclass
class Chunk:
    """Consecutive rows of a table. `last` is None if they reach its end.

    `newer` has the last change that the log has shown for each key in their range.
    """

    table: Table
    rows: list[Change]
    last: Key | None
    transaction: Transaction
    newer: dict[Key, Change] = field(default_factory=dict)

    def split_off(self, connection: Connection, count: int) -> Chunk:
        """Remove the first `count` rows, and the `newer` changes in their range. Returns itself if those are all."""
        if count >= len(self.rows):
            return self
        last = key_of(self.table, self.rows[count - 1])
        keys = list(self.newer)
        newer = {key: self.newer.pop(key) for key in compress(keys, are_up_to(connection, self.table, keys, last))}
        first = Chunk(self.table, self.rows[:count], last, self.transaction, newer)
        del self.rows[:count]
        return first

    def current_rows(self) -> list[Change]:
        """Return the rows with the `newer` changes applied."""
        if not self.newer:
            return self.rows
        rows = [row for row in self.rows if key_of(self.table, row) not in self.newer]
        changes = [change for change in self.newer.values() if change.op != DELETE]
        return rows + [Change(SNAPSHOT, change.relation, change.cells, self.transaction) for change in changes]


def read_chunk(catalog: Catalog, table: Table, after: Key, rows_max: int, time: float) -> Chunk:
    """Select the wanted columns of the rows behind the key `after`, or from the start if that is ()."""
    needs_all = catalog.source.of_table(table.name).rows.needs_all_columns
    wanted = table.columns if needs_all else catalog.source.wanted_columns(table.name, table.columns)
    names = dict.fromkeys([*wanted, *table.key])
    types = {name: table.columns[name] for name in names}
    columns = [_select_exactly(quoted(name), column) for name, column in types.items()]
    # With (a, b) > (1, 2), the server would scan the index from its start.
    condition = "FALSE" if after else "TRUE"
    for name, literal in reversed(list(zip(table.key, after, strict=False))):
        behind = "<" if name in table.descending else ">"
        condition = f"({quoted(name)} {behind} {literal} OR {quoted(name)} = {literal} AND {condition})"
    order = ", ".join([f"{quoted(name)} DESC" if name in table.descending else quoted(name) for name in table.key])
    query = f"SELECT {', '.join(columns)} FROM {table.path} WHERE {condition} ORDER BY {order} LIMIT {rows_max}"
    selected, is_complete = catalog.connection.fetch(query, CHUNK_BYTES)
    loaders = {name: selected_loader(column.kind, column.charset) for name, column in types.items()}
    relation = Relation(0, table.name, loaders, table.key)
    transaction = Transaction(0, time)
    rows = [Change(SNAPSHOT, relation, cells, transaction) for cells in selected]
    is_last = is_complete and len(rows) < rows_max
    return Chunk(table, rows, None if is_last else key_of(table, rows[-1]), transaction)


def estimate_rows(connection: Connection, table: Table) -> int:
    """The size of a table according to its statistics."""
    return max([int(row[6] or 0) for row in connection.run(f"SHOW INDEX FROM {table.path}")])


def key_of(table: Table, change: Change) -> Key:
    """Return the key of a row as SQL literals. Raises UsageError if a value is invalid."""
    relation = change.relation
    literals = []
    for name in table.key:
        place = relation.columns.index(name)
        cell = change.cells[place]
        value = None if cell is None else relation.loaders[place](cell)
        if (literal := _literal(value, table.columns[name])) is None:
            problem = f"the table {table.name} cannot be copied, because a row has no valid value in its key {name}"
            fix = "Correct that row, which may have a zero date, or pass snapshot=False"
            raise with_reason(UsageError(problem, fix), "invalid_key")
        literals.append(literal)
    return tuple(literals)


def are_up_to(connection: Connection, table: Table, keys: Sequence[Key], last: Key | None) -> list[bool]:
    """Whether each key is at most `last`, where () lies before all keys, and None behind them."""
    if not last:
        return [last is None] * len(keys)
    tests = [_compare_keys(table, key, last) for key in keys]
    answers = []
    for start in range(0, len(tests), COMPARISONS_PER_QUERY):
        answers += connection.run(f"SELECT {', '.join(tests[start : start + COMPARISONS_PER_QUERY])}")[0]
    return [answer == "1" for answer in answers]


def _compare_keys(table: Table, first: Key, second: Key) -> str:
    """Return the condition that `first` is not behind `second`. The values of descending columns change sides."""
    pairs = [
        (b, a) if name in table.descending else (a, b) for name, a, b in zip(table.key, first, second, strict=True)
    ]
    left, right = zip(*pairs, strict=True)
    return f"({', '.join(left)}) <= ({', '.join(right)})"


def _select_exactly(name: str, column: ColumnType) -> str:
    """Return the expression that selects a column's value as the binlog has it."""
    if column.kind in ("float", "double"):  # the text of a FLOAT has only six digits
        return f"CAST({name} AS DOUBLE)"
    if column.text == "year(2)":  # its text lacks the century, and YEAR() turns the zero year into 1900
        return f"IF(YEAR({name}) = 1900, 0, YEAR({name}))"
    return name


def _literal(value: object, column: ColumnType) -> str | None:
    if isinstance(value, str):
        text = f"CONVERT(_utf8mb4 X'{value.encode().hex()}' USING {column.charset})"
        return f"{text} COLLATE {quoted(column.collation)}"
    if isinstance(value, bytes):
        return f"X'{value.hex()}'"
    if isinstance(value, date):
        return f"CAST('{str(value).removesuffix('+00:00')}' AS DATETIME(6))"
    if isinstance(value, UUID):
        return f"CAST('{value}' AS UUID)"
    return f"{Decimal(value):f}" if isinstance(value, int | Decimal) else None
