"""The timelines of all topology names, in an SQLite file of limited size. It is not synced or replicated.

It is apart from the history, whose points would otherwise crowd out the events of a large cluster.
"""

from __future__ import annotations

import logging
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec

from rainband.core.storage.sqlite_files import make_private, open_database
from rainband.errors import Refused, StoreError
from rainband.nimbus.store.repeated_events import merge_repeat, repeat_key
from rainband.records.events import Event

log = logging.getLogger("rainband.nimbus")

KEPT_S = 30 * 24 * 3600.0
PER_KIND_MAX = 200  # of one name, so that a flood of errors does not displace its deploys
BYTES_MAX = 64 * 1024 * 1024
PAGE_BYTES = 4096
CLEAN_S = 3600.0
FILE = "events.db"
DAMAGED_FILE = "events.db.damaged"
FIX = f"Check the disk of Nimbus, and restart it. If that does not help, delete nimbus/{FILE} while it is stopped"
DAMAGE_CODES = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR)
SQLITE_ERRORS = (sqlite3.Error, UnicodeDecodeError)  # a message may quote the bytes of a damaged schema

SCHEMA = (
    """CREATE TABLE IF NOT EXISTS events (
        id INTEGER PRIMARY KEY, name TEXT, kind TEXT, repeat_key TEXT, submitted_at REAL, at REAL, last_at REAL,
        event BLOB NOT NULL
    )""",
    "CREATE INDEX IF NOT EXISTS events_by_name ON events (name, kind)",
)

encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(Event).decode


class EventStore:
    """Stores events by the name of their topology. With `directory` = None, everything is in memory.

    If the disk fails, only events are lost, and `trouble` has the reason. A file that is damaged when it is opened, as
    after a power cut, is set aside.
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
                if is_damaged(directory / FILE):
                    set_aside(directory)
                self._connection = open_database(directory / FILE, synchronous="OFF")
            self._connection.execute(f"PRAGMA max_page_count = {bytes_max // PAGE_BYTES}")
            for statement in SCHEMA:
                self._connection.execute(statement)
        except (*SQLITE_ERRORS, OSError, StoreError, Refused) as error:
            self._fail(error)

    def add(self, events: Iterable[Event], wall: float) -> None:
        """Store the events, each merged with the earlier one that it repeats, and delete those that are too old."""
        if self._connection is None:
            return
        try:
            for event in events:
                self._add_with_room(event)
            if wall >= self._cleaned_at + CLEAN_S:
                self._cleaned_at = wall
                self._execute("DELETE FROM events WHERE last_at < ?", wall - KEPT_S)
            self.trouble = ""
        except SQLITE_ERRORS as error:
            self._fail(error)

    def read(self, name: str, since: float, limit: int | None = None) -> list[Event]:
        """Return the newest events of a name that lasted until `since`, oldest first. Raises StoreError."""
        return self._select("name = ? AND last_at >= ?", (name, since), limit)

    def read_earlier_errors(self, name: str, submitted_at: float, since: float) -> list[Event]:
        """Return the errors and deaths of all versions but the one that was submitted at that time, oldest first."""
        try:
            events = self._select("name = ? AND submitted_at != ? AND last_at >= ?", (name, submitted_at, since))
        except StoreError:  # the current errors must still be shown
            return []
        return [event for event in events if event.error is not None]

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _select(self, condition: str, values: tuple[object, ...], limit: int | None = None) -> list[Event]:
        if self._connection is None:
            raise StoreError(self.trouble, FIX)
        order = f"ORDER BY at DESC, id DESC LIMIT {-1 if limit is None else limit}"
        try:
            rows = self._execute(f"SELECT event FROM events WHERE {condition} {order}", *values)
        except SQLITE_ERRORS as error:
            raise StoreError(f"cannot read the timeline: {error}", FIX) from error
        return [event for (stored,) in reversed(rows) if (event := self._decode(stored)) is not None]

    def _add_with_room(self, event: Event) -> None:
        try:
            self._add(event)
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode != sqlite3.SQLITE_FULL:
                raise
            # Tracebacks take nearly all the space, so delete the older half of the large events.
            large = "FROM events WHERE length(event) >= (SELECT avg(length(event)) FROM events)"
            self._execute(f"DELETE {large} AND last_at <= (SELECT avg(last_at) {large})")
            self._add(event)

    def _add(self, event: Event) -> None:
        key = repeat_key(event)
        if key and self._merge(event, key):
            return
        columns = event.name, event.kind, key, event.submitted_at, event.at, event.last_at
        self._execute("INSERT INTO events VALUES (NULL, ?, ?, ?, ?, ?, ?, ?)", *columns, encode(event))
        surplus = "SELECT id FROM events WHERE name = ? AND kind = ? ORDER BY id DESC LIMIT -1 OFFSET ?"
        self._execute(f"DELETE FROM events WHERE id IN ({surplus})", event.name, event.kind, PER_KIND_MAX)

    def _merge(self, event: Event, key: str) -> bool:
        """Merge the event into the newest one with its key. Returns False if it must be stored by itself."""
        newest = "SELECT id, event FROM events WHERE name = ? AND kind = ? AND repeat_key = ? ORDER BY id DESC LIMIT 1"
        for row_id, stored in self._execute(newest, event.name, event.kind, key):
            earlier = self._decode(stored)
            if earlier is None or earlier.error is None:  # it is damaged
                return False
            if (merged := merge_repeat(earlier, event)) is not None:
                update = "UPDATE events SET at = ?, last_at = ?, event = ? WHERE id = ?"
                self._execute(update, merged.at, merged.last_at, encode(merged), row_id)
                return True
        return False

    def _execute(self, statement: str, *values: object) -> list[Any]:
        return self._connection.execute(statement, values).fetchall() if self._connection is not None else []

    def _decode(self, stored: bytes) -> Event | None:
        try:
            return decode(stored)
        except (msgspec.DecodeError, UnicodeDecodeError, TypeError) as error:
            self.trouble = f"cannot read a stored event: {error}"
            return None

    def _fail(self, error: Exception) -> None:
        self.trouble = f"cannot store the timeline: {error}"


def is_damaged(path: Path) -> bool:
    """Whether the file exists, and SQLite finds its content invalid. A full or faulty disk is no damage."""
    if not path.exists():
        return False
    try:
        with closing(sqlite3.connect(path)) as connection:
            return bool(connection.execute("PRAGMA quick_check(1)").fetchone() != ("ok",))
    except sqlite3.DatabaseError as error:
        return getattr(error, "sqlite_errorcode", None) in DAMAGE_CODES
    except UnicodeDecodeError:
        return True


def set_aside(directory: Path) -> None:
    """Make room for a new file, and keep the damaged one for whoever wants to recover it."""
    (directory / FILE).replace(directory / DAMAGED_FILE)
    for suffix in ("-wal", "-shm"):
        (directory / f"{FILE}{suffix}").unlink(missing_ok=True)
    log.warning("%s was damaged, so the timelines start over; it is kept as %s", directory / FILE, DAMAGED_FILE)
