"""Temporary tables for what may not fit in memory. SQLite deletes their file when it is closed."""

from __future__ import annotations

import pickle
import sqlite3
from collections.abc import Iterable, Iterator
from typing import Any

from rainband.errors import ValueRefused
from rainband.groupings.hashing import canonical


def identify(key: object) -> bytes:
    """Return bytes that are the same for equal keys."""
    try:
        return canonical(key)
    except ValueRefused:  # it contains a stand-in
        return ascii(key).encode()


class NewestRows:
    """The last version of each row of a savepoint, and the net number of copies of each row of a query.

    Its methods raise sqlite3.Error.
    """

    def __init__(self) -> None:
        self._database = sqlite3.connect("")
        self._database.executescript(
            "PRAGMA journal_mode = OFF;"
            "CREATE TABLE rows (task, name, identity, position, row, UNIQUE (task, name, identity));"
            "CREATE TABLE counted (name, text, copies, row, UNIQUE (name, text))"
        )

    def close(self) -> None:
        self._database.close()

    def put(self, task: int, table: str, key: object, position: str, row: object) -> None:
        """Replace the row of this key. `position` orders the rows."""
        values = task, table, identify(key), position, pickle.dumps(row)
        self._database.execute("REPLACE INTO rows VALUES (?, ?, ?, ?, ?)", values)

    def append(self, task: int, table: str, row: object) -> None:
        """Add a row that has no key."""
        self._database.execute("INSERT INTO rows VALUES (?, ?, NULL, '', ?)", (task, table, pickle.dumps(row)))

    def delete(self, task: int, table: str, key: object) -> None:
        statement = "DELETE FROM rows WHERE task = ? AND name = ? AND identity = ?"
        self._database.execute(statement, (task, table, identify(key)))

    def read(self, tasks: range) -> Iterator[tuple[str, Any]]:
        """Yield the table and the row for all that these tasks have."""
        # Only the ids are sorted, because rows may be large.
        statement = "SELECT rowid, name FROM rows WHERE task >= ? AND task < ? ORDER BY position, name, task, rowid"
        for row_id, table in self._database.execute(statement, (tasks.start, tasks.stop)):
            (data,) = self._database.execute("SELECT row FROM rows WHERE rowid = ?", (row_id,)).fetchone()
            yield table, pickle.loads(data)

    def count(self, name: str, rows: Iterable[tuple[dict[str, Any], int]]) -> None:
        """Add the weight of each row to that of the equal ones."""
        statement = (
            "INSERT INTO counted VALUES (?, ?, ?, ?) ON CONFLICT (name, text) DO UPDATE SET copies = copies + ?3"
        )
        self._database.executemany(statement, [(name, ascii(row), weight, pickle.dumps(row)) for row, weight in rows])

    def take_counted(self) -> Iterator[tuple[str, dict[str, Any], int]]:
        """Yield and remove each distinct row, with its name and its total weight."""
        for name, data, copies in self._database.execute("SELECT name, row, copies FROM counted ORDER BY name, text"):
            yield name, pickle.loads(data), copies
        self._database.execute("DELETE FROM counted")
