"""The changes that are read from a database's log, with their tables and transactions. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

INSERT: Final = "insert"
UPDATE: Final = "update"
DELETE: Final = "delete"
TRUNCATE: Final = "truncate"
SNAPSHOT: Final = "snapshot"

Cells = Sequence[Any]
"""For each column its value as bytes, None for NULL, or UNSET for a large value that has not changed."""


class Relation:
    """The columns that a table had at some time. `key` has the places of those that identify a row now. An update of
    those in `identity` is a delete and an insert. A query tells rows apart by `reader_key`."""

    def __init__(self, oid: int, name: str, loaders: dict[str, Callable[[bytes], Any]], key: Collection[str]) -> None:
        self.oid = oid
        self.name = name
        self.columns = list(loaders)
        self.loaders = list(loaders.values())
        self.key = [self.columns.index(column) for column in key if column in loaders]
        self.identity = self.key
        self.reader_key: list[int] = []
        self.wanted: list[int] | None = None
        self.is_outdated = False  # it lacks a wanted column, so its changes are dead letters that no deploy could avoid
        self.lacks_key = False  # it lacks a wanted column of the table's present key

    def column(self, changes: list[Change], place: int) -> list[Any]:
        """The values that whole changes have in a column."""
        load = self.loaders[place]
        return [None if (cell := change.cells[place]) is None else load(cell) for change in changes]


class Transaction:
    """`lsn` tells it from its neighbors. Only MySQL has a `start_time`, and a `gtid`: a prefix and a number."""

    def __init__(self, lsn: int, time: float, xid: int = 0) -> None:
        self.lsn = lsn
        self.time = time
        self.xid = xid
        self.gtid = ("", 0)
        self.start_time = 0

    @property
    def gtid_text(self) -> str | None:
        return f"{self.gtid[0]}{self.gtid[1]}" if self.gtid[0] else None


class Change:
    """One captured change to a table's row.

    `is_whole` is true unless a wanted cell is UNSET, or is None only because the database did not send it.
    """

    def __init__(self, op: str, relation: Relation, cells: Cells, transaction: Transaction) -> None:
        self.op = op
        self.relation = relation
        self.cells = cells
        self.transaction = transaction
        self.number = 0
        self.is_whole = True
        self.before: Cells | None = None

    @property
    def key(self) -> tuple[bytes, ...]:
        return tuple([self.cells[place] for place in self.relation.key])

    @property
    def may_hide_old_key(self) -> bool:
        """Whether this may be an update of the reader's key, whose old value the log lacks."""
        return self.op == UPDATE and any(place not in self.relation.identity for place in self.relation.reader_key)
