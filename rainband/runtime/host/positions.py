"""The positions of the spouts on this host: the lowest unfinished position by component and task index.

A position may be stored late, but never early, because an old position only means that more rows are replayed. So a
commit need not be on disk at once (synchronous=NORMAL). A killed process loses nothing, and a power cut loses at most
the newest positions.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from pathlib import Path

from rainband.core.storage.sqlite_files import disk_error_fix, make_private, open_database
from rainband.errors import StoreError


class PositionStore:
    """Positions as bytes, in the SQLite file `path`. Workers of one host may share it."""

    def __init__(self, path: Path | str) -> None:
        self.path = Path(path)
        make_private(self.path.parent)
        self._connection = open_database(self.path, synchronous="NORMAL")
        self._run(
            "CREATE TABLE IF NOT EXISTS positions (component TEXT, task_index INTEGER, position BLOB NOT NULL, "
            "PRIMARY KEY (component, task_index)) WITHOUT ROWID"
        )

    def get(self, component: str, task_index: int) -> bytes | None:
        """The stored position, or None."""
        rows = self._run(
            "SELECT position FROM positions WHERE component = ? AND task_index = ?", (component, task_index)
        )
        return bytes(rows[0][0]) if rows else None

    def put_many(self, positions: Mapping[tuple[str, int], bytes], only: bool = False) -> None:
        """Store {(component, task index): position}, all or none. With `only`, all others are deleted.

        Raises StoreError.
        """
        rows = [(component, index, position) for (component, index), position in positions.items()]
        try:
            self._connection.execute("BEGIN IMMEDIATE")
            if only:
                self._connection.execute("DELETE FROM positions")
            self._connection.executemany("INSERT OR REPLACE INTO positions VALUES (?, ?, ?)", rows)
            self._connection.execute("COMMIT")
        except sqlite3.Error as error:
            raise StoreError(f"{self.path}: {error}", disk_error_fix(error, self.path.parent)) from error
        finally:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")

    def close(self) -> None:
        """Close the file. A second call does nothing."""
        self._connection.close()

    def _run(self, statement: str, values: tuple[object, ...] = ()) -> list[tuple[bytes]]:
        try:
            return self._connection.execute(statement, values).fetchall()
        except sqlite3.Error as error:
            raise StoreError(f"{self.path}: {error}", disk_error_fix(error, self.path.parent)) from error


class MemoryPositions:
    """A PositionStore in memory. It outlives a worker object, but not the process."""

    def __init__(self) -> None:
        self._positions: dict[tuple[str, int], bytes] = {}

    def get(self, component: str, task_index: int) -> bytes | None:
        return self._positions.get((component, task_index))

    def put_many(self, positions: Mapping[tuple[str, int], bytes]) -> None:
        self._positions.update(positions)

    def close(self) -> None:
        """Do nothing."""
