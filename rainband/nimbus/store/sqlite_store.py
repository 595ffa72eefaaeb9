"""The cluster's state in one SQLite file, for a single Nimbus. It needs no server, and is safe against kill -9 and
power cuts.

With WAL and synchronous=FULL, a commit is on disk when it returns. A lock file next to it prevents a second Nimbus, and
names the first. The process holds the lock (flock) for its whole life, and the kernel releases it at any kind of end.
"""

from __future__ import annotations

import fcntl
import os
import secrets
import socket
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from rainband.core.storage.local_files import sync_directory
from rainband.core.storage.sqlite_files import disk_error_fix, make_private, open_database
from rainband.errors import StateLocked, StoreError, state_not_writable
from rainband.nimbus.store.interface import (
    FIRST_FORMAT,
    FORMAT,
    Change,
    Put,
    StoredState,
    check_changes,
    format_after,
    stale_epoch,
)

FILE = "state.db"
LOCK = "state.lock"


class SqliteStore:
    """A `Store` in `directory`, which is created (mode 0700) if needed.

    Raises StateLocked if another process uses it, Refused if the directory cannot be written, and StoreError if the
    file has another format.
    """

    allowed_format = FORMAT

    def __init__(self, directory: Path | str) -> None:
        self.directory = Path(directory)
        make_private(self.directory)
        self._lock = take_lock(self.directory)
        try:
            self._connection = open_database(self.directory / FILE)
            with self._guarded():
                self.cluster_id = self._prepare()
        except BaseException:
            os.close(self._lock)
            raise
        self._open = True
        self._batches = 0  # stored only by `close`, because it would add a page to every write

    def lead(self, above: int = 0) -> int:
        with self._transaction():
            self._connection.execute("UPDATE facts SET epoch = max(epoch, ?) + 1", (above,))
            return self._facts()[0]

    def read_all(self, only: tuple[str, ...] = ()) -> StoredState:
        with self._guarded():
            epoch, version = self._facts()
            rows = self._connection.execute("SELECT key, value FROM entries").fetchall()
        return StoredState(self.cluster_id, epoch, version, {key: bytes(value) for key, value in rows})

    def write(self, epoch: int, changes: Sequence[Change]) -> None:
        checked = check_changes(changes)
        with self._transaction():
            newest, _ = self._facts()
            if epoch == 0 or epoch != newest:
                raise stale_epoch(epoch, newest)
            for change in checked:
                if isinstance(change, Put):
                    self._connection.execute("INSERT OR REPLACE INTO entries VALUES (?, ?)", (change.key, change.value))
                else:
                    self._connection.execute("DELETE FROM entries WHERE key = ?", (change.key,))
            current = self._format()
            if (needed := format_after(current, checked)) > current:
                self._connection.execute(f"PRAGMA user_version = {needed}")
        self._batches += 1

    def purge(self) -> None:
        with self._guarded():
            self._connection.executescript("VACUUM; PRAGMA wal_checkpoint(TRUNCATE)")

    def close(self) -> None:
        if self._open:
            self._open = False
            if self._batches:
                with suppress(sqlite3.Error):
                    self._connection.execute("UPDATE facts SET version = version + ?", (self._batches,))
            self._connection.close()
            os.close(self._lock)

    def _facts(self) -> tuple[int, int]:
        epoch, version = self._connection.execute("SELECT epoch, version FROM facts").fetchone()
        return int(epoch), int(version) + self._batches

    def _format(self) -> int:
        return int(self._connection.execute("PRAGMA user_version").fetchone()[0])

    def _prepare(self) -> str:
        """Create the tables at the first start. Returns the cluster id."""
        found = self._format()
        if found > FORMAT:
            raise StoreError(
                f"{self.directory / FILE} has format {found}, but this rainband uses format {FORMAT}",
                "Start the newer version of rainband that wrote it, or choose another state directory",
            )
        if found == 0:
            self._connection.execute("BEGIN IMMEDIATE")
            self._connection.execute("CREATE TABLE entries (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID")
            self._connection.execute("CREATE TABLE facts (cluster_id TEXT, epoch INTEGER, version INTEGER)")
            self._connection.execute("INSERT INTO facts VALUES (?, 0, 0)", (secrets.token_hex(16),))
            self._connection.execute(f"PRAGMA user_version = {FIRST_FORMAT}")
            self._connection.execute("COMMIT")
            sync_directory(self.directory)
        return str(self._connection.execute("SELECT cluster_id FROM facts").fetchone()[0])

    @contextmanager
    def _guarded(self) -> Iterator[None]:
        """Convert SQLite's errors to StoreError, after undoing the transaction."""
        try:
            yield
        except (sqlite3.Error, OSError) as error:
            raise StoreError(f"{self.directory / FILE}: {error}", disk_error_fix(error, self.directory)) from error
        finally:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._guarded():
            self._connection.execute("BEGIN IMMEDIATE")
            yield
            self._connection.execute("COMMIT")


def take_lock(directory: Path) -> int:
    """Lock the lock file and return its descriptor. The file names our pid and host for the next process that tries."""
    path = directory / LOCK
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    except OSError as error:
        raise state_not_writable(directory, error) from None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        holder = os.read(descriptor, 400).decode(errors="replace").strip() or "another process"
        os.close(descriptor)
        raise StateLocked(
            f"{directory / FILE} is locked by {holder}", "Stop that Nimbus, or choose another state directory"
        ) from None
    os.ftruncate(descriptor, 0)
    os.pwrite(descriptor, f"pid {os.getpid()} on host {socket.gethostname()}\n".encode(), 0)
    return descriptor
