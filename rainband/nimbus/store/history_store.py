"""A day of history of all topologies, in an SQLite file of limited size. It is not synced, because it is not essential.

The last hour is stored in full. Older points are merged to one per minute. The file also has the totals and the newest
errors, so that Nimbus still knows them after a restart.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from rainband.core.migrations.totals import upgrade_totals
from rainband.core.storage.sqlite_files import make_private, open_database
from rainband.errors import Refused, StoreError
from rainband.nimbus.store.history_points import joined, stepped
from rainband.records.heartbeats import ErrorRecord
from rainband.records.history import HistoryPoint, SavedTotals

FINE_S = 3600.0
KEPT_S = 24 * 3600.0
STEP_S = 60.0
POINTS_MAX = 360  # in one answer
BYTES_MAX = 256 * 1024 * 1024
PAGE_BYTES = 4096

T = TypeVar("T")

encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(HistoryPoint).decode
decode_errors = msgspec.msgpack.Decoder(tuple[ErrorRecord, ...]).decode
split_totals = msgspec.msgpack.Decoder(dict[str, msgspec.Raw]).decode


def decode_totals(stored: msgspec.Raw) -> SavedTotals:
    """Decode the totals of one topology. Raises msgspec.DecodeError if they are damaged."""
    try:
        return msgspec.msgpack.decode(stored, type=SavedTotals)
    except msgspec.ValidationError as error:
        try:
            totals = upgrade_totals(msgspec.msgpack.decode(stored))
        except (KeyError, TypeError, AttributeError):
            raise error from None
        return msgspec.msgpack.decode(encode(totals), type=SavedTotals)


class HistoryStore:
    """Stores points by the name of their topology, so that a new version continues the history of the old one.

    With `directory` = None, everything is in memory. If the disk fails, only history is lost, and `trouble` has the
    reason.
    """

    def __init__(self, directory: Path | None, bytes_max: int = BYTES_MAX) -> None:
        self.trouble = ""
        self._cleaned_at = 0.0
        self._connection: sqlite3.Connection | None = None
        try:
            if directory is None:
                self._connection = sqlite3.connect(":memory:", isolation_level=None)
            else:
                make_private(directory)
                self._connection = open_database(directory / "history.db", synchronous="OFF")
            self._connection.execute(f"PRAGMA max_page_count = {bytes_max // PAGE_BYTES}")
            self._connection.execute(
                "CREATE TABLE IF NOT EXISTS points (name TEXT, at REAL, point BLOB NOT NULL, PRIMARY KEY (name, at)) "
                "WITHOUT ROWID"
            )
            self._connection.execute(
                "CREATE TABLE IF NOT EXISTS errors (topology_id TEXT PRIMARY KEY, at REAL, errors BLOB NOT NULL)"
            )
            self._connection.execute("CREATE TABLE IF NOT EXISTS totals (id INTEGER PRIMARY KEY, totals BLOB NOT NULL)")
        except (sqlite3.Error, StoreError, Refused) as error:
            self._fail(error)

    def append(self, name: str, point: HistoryPoint) -> None:
        """Store a point, and delete those that are too old."""
        if self._connection is None:
            return
        try:
            try:
                self._insert(name, point)
            except sqlite3.OperationalError as error:
                if "full" not in str(error):
                    raise
                self._connection.execute("DELETE FROM points WHERE at < (SELECT avg(at) FROM points)")
                self._insert(name, point)
            self._thin(name, point.at)
            self.trouble = ""
        except sqlite3.Error as error:
            self._fail(error)

    def read(self, name: str, since: float) -> list[HistoryPoint]:
        """At most POINTS_MAX points since a wall time. If there are more, some are merged."""
        rows = self._execute("SELECT point FROM points WHERE name = ? AND at > ?", name, since)
        points = [decode(row[0]) for row in rows]
        if len(points) <= POINTS_MAX:
            return points
        return list(stepped(points, (points[-1].at - since) / (POINTS_MAX - 1)))

    def save_errors(self, topology_id: str, errors: tuple[ErrorRecord, ...], at: float) -> None:
        """Replace the errors of a topology."""
        self._execute("INSERT OR REPLACE INTO errors VALUES (?, ?, ?)", topology_id, at, encode(errors))

    def errors(self) -> dict[str, tuple[ErrorRecord, ...]]:
        """The saved errors by topology id."""
        rows = self._execute("SELECT topology_id, errors FROM errors")
        return self._decode_each(rows, decode_errors)

    def save_totals(self, totals: dict[str, SavedTotals]) -> None:
        """Replace the totals of all topologies."""
        self._execute("INSERT OR REPLACE INTO totals VALUES (1, ?)", encode(totals))

    def totals(self) -> dict[str, SavedTotals]:
        """The saved totals by topology id, without those that are damaged."""
        rows = self._execute("SELECT totals FROM totals")
        try:
            stored = split_totals(rows[0][0]) if rows else {}
        except msgspec.DecodeError as error:
            self._fail(error)
            return {}
        return self._decode_each(stored.items(), decode_totals)

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _execute(self, statement: str, *values: object) -> list[Any]:
        """Return the rows of a statement, or none if the database is closed or fails."""
        try:
            return self._connection.execute(statement, values).fetchall() if self._connection is not None else []
        except sqlite3.Error as error:
            self._fail(error)
            return []

    def _decode_each(self, rows: Iterable[tuple[str, Any]], decode_row: Callable[[Any], T]) -> dict[str, T]:
        """Decode the record of each topology separately, so that a damaged one costs only its own topology."""
        records = {}
        for topology_id, stored in rows:
            try:
                records[topology_id] = decode_row(stored)
            except msgspec.DecodeError as error:
                self.trouble = f"cannot read the saved history of {topology_id}: {error}"
        return records

    def _insert(self, name: str, point: HistoryPoint) -> None:
        assert self._connection is not None
        self._connection.execute("INSERT OR REPLACE INTO points VALUES (?, ?, ?)", (name, point.at, encode(point)))

    def _thin(self, name: str, now: float) -> None:
        """Merge the points of the minute that has just become older than FINE_S, and delete those older than KEPT_S."""
        assert self._connection is not None
        end = (now - FINE_S) // STEP_S * STEP_S
        rows = self._connection.execute(
            "SELECT at, point FROM points WHERE name = ? AND at >= ? AND at < ?", (name, end - STEP_S, end)
        ).fetchall()
        if len(rows) > 1:
            point = joined([decode(row[1]) for row in rows])
            old = [(name, row[0]) for row in rows]
            self._connection.executemany("DELETE FROM points WHERE name = ? AND at = ?", old)
            self._insert(name, point)
        self._connection.execute("DELETE FROM points WHERE name = ? AND at < ?", (name, now - KEPT_S))
        if now >= self._cleaned_at + FINE_S:
            self._cleaned_at = now
            for table in ("points", "errors"):
                self._connection.execute(f"DELETE FROM {table} WHERE at < ?", (now - KEPT_S,))

    def _fail(self, error: Exception) -> None:
        self.trouble = f"cannot store the history: {error}"
