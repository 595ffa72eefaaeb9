"""The position of `MySqlChanges`, and the tuple as which it is stored. Pure."""

from __future__ import annotations

from typing import Any, NamedTuple

from rainband.sources.capture.changes import Transaction

Mark = tuple[str, int, int]
"""A GTID and the start time of its transaction, which tells it from one with the same GTID in another history."""


class KnownTable(NamedTuple):
    """What the reader remembers about a table."""

    name: str
    last: tuple[str, ...] | None
    """The last key that was copied: () before the first, and None after the last."""
    key_order: str
    """The order in which `last` is valid."""
    columns: tuple[tuple[str, str, str, bool, bool], ...]
    """The name and the `ColumnType` of each column."""
    moves: tuple[tuple[str, str], ...] = ()
    """The items of its `Moves`. They are stored only if there are any."""


class Position(NamedTuple):
    """How far the log was read, and how far each table was copied at that point."""

    gtids: str
    """The transactions that are finished."""
    latest: Mark | None
    """The last of those."""
    unfinished: Mark | None
    """The transaction that was emitted in part."""
    emitted: tuple[tuple[str, int], ...]
    """How many of its items were emitted. They are counted by table, so that a deploy may add or remove tables."""
    prepared: tuple[str, ...]
    """The open XA transactions that were read, and so are known to change only other tables."""
    tables: tuple[KnownTable, ...]

    def stored(self) -> tuple[Any, ...]:
        return *self[:-1], tuple([tuple(table) if table.moves else table[:-1] for table in self.tables])


def position_of(stored: Any) -> Position:
    position = Position(*stored)
    return position._replace(tables=tuple([KnownTable(*table) for table in position.tables]))


def mark_of(transaction: Transaction) -> Mark:
    return *transaction.gtid, transaction.start_time
