"""The SQLite file with the rows of one worker's tasks. Checkpoints are the truth: it can be built again from them.

One connection reads for the worker's loop. Another one writes, on any one thread at a time. A second process may add
the rows that the worker's successor will need. Each task sees only the rows of its own key groups.

Syncing would take longer than the writing itself. So where the system tells its boots apart, nothing is synced: the
file survives any crash of a process, but is not trusted after the next boot.
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import msgspec

from rainband.core.storage.sqlite_files import disk_error_fix
from rainband.errors import StoreError

WRITE_STATEMENTS = 12
READ_STATEMENTS = 256
PAGE_BYTES = 4096
BUSY_S = 0.004  # SQLite would wait ever longer between its tries, and so never find a gap between two transactions
BEGIN_TRIES = 15_000
RESTART_TRIES = 250
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


class LoadedRange(msgspec.Struct, frozen=True):
    """Key `groups` whose rows are loaded, as a `table` of a `task` had them at checkpoint `number`.

    `database` is the name in the `DiskPart` of that task. While later files are applied, some rows are already those of
    checkpoint `up_to`. The number is -1 until the first load has ended. `loader` is set for rows that are preloaded.
    """

    database: str
    task: int
    table: str
    groups: bytes
    number: int
    up_to: int
    loader: str = ""


class TableContents(msgspec.Struct):
    """What one table holds for the task with this `index` in its component. Its other rows are about to be deleted."""

    index: int
    loaded_ranges: list[LoadedRange] = msgspec.field(default_factory=list, name="holdings")
    has_dated: bool = False  # some rows may have a time at which they are due
    has_undated: bool = False
    last_rank: float = 0.0


class Contents(msgspec.Struct):
    """What a database holds, by the number of the table."""

    tables: dict[int, TableContents]
    boot: str | None = None  # None if it was synced


class StateDatabase:
    """Raises StoreError. Call `reuse` or `rebuild` before anything else. Each connection caches `cache_bytes`.

    With `is_preloading`, a worker may be using the file.
    """

    def __init__(self, path: Path, cache_bytes: int, is_preloading: bool = False) -> None:
        self.path = path
        self.cache_bytes = cache_bytes
        self.is_preloading = is_preloading
        self.boot = BOOT_ID.read_text() if BOOT_ID.exists() else None
        self.contents = Contents({}, self.boot)
        self.read_error: StoreError | None = None
        self.bad_row_note = path.with_suffix(".bad-row")  # exists if the next start must decode all rows
        self._is_rebuilding = False
        self._connections: list[sqlite3.Connection] = []

    def reuse(self) -> bool:
        """Open the file of an earlier worker. False if there is none, or it is incomplete, damaged or of format 2."""
        with contextlib.suppress(sqlite3.Error, OSError, ValueError, msgspec.DecodeError):
            inode = self.path.stat().st_ino
            self.writer = self._connect()
            self._read_contents()
            # A worker that starts may have replaced the file, and its log does not belong to the one that is open here.
            if self.contents.boot in (None, self.boot) and self.path.stat().st_ino == inode:
                self._share()
                return True
        return False

    @contextlib.contextmanager
    def rebuild(self, cache_bytes: int) -> Iterator[None]:
        """Begin an empty database, and let the caller fill it. It is of no use until that has ended."""
        self.close()
        self.contents = Contents({}, self.boot)
        with self.errors():
            self.discard()
            self.writer = self._connect()
            set_cache(self.writer, cache_bytes)
            self.writer.executescript(
                f"PRAGMA page_size = {PAGE_BYTES}; PRAGMA journal_mode = OFF; BEGIN; CREATE TABLE contents (data BLOB);"
                "CREATE TABLE sizes (number INTEGER, key_group INTEGER, size INTEGER, PRIMARY KEY (number, key_group))"
                " WITHOUT ROWID"
            )
            self._is_rebuilding = True
            yield
            self._is_rebuilding = False
            self.writer.execute("COMMIT")
            set_cache(self.writer, self.cache_bytes)
            self._share()
            self._write_contents()  # this marks it as complete

    @contextlib.contextmanager
    def transaction(self, restarts_log: bool = True) -> Iterator[None]:
        """Write to tables, and store the changes of `contents` with that."""
        if self._is_rebuilding:
            yield
            return
        with self.errors(), self.writer:
            self._begin()
            self._read_contents()
            yield
            self._write_contents()
        if restarts_log:
            self.restart_log()

    def purge(self) -> None:
        """Rewrite the file and empty its log, so that no free space has the bytes of a deleted row."""
        with self.errors():
            self.writer.executescript("VACUUM; PRAGMA wal_checkpoint(TRUNCATE)")

    def restart_log(self) -> None:
        """Copy the log into the file. By itself SQLite would not wait for the reader, and the log would grow."""
        statement = f"PRAGMA wal_checkpoint({'PASSIVE' if self.is_preloading else 'RESTART'})"
        with self.errors():
            for _ in range(RESTART_TRIES):
                ((is_busy, _, _),) = self.writer.execute(statement)
                if not is_busy:
                    break

    def _begin(self) -> None:
        for tries_left in reversed(range(BEGIN_TRIES)):
            try:
                self.writer.execute("BEGIN IMMEDIATE")
                return
            except sqlite3.OperationalError as error:
                if not tries_left or error.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY:
                    raise

    def _read_contents(self) -> None:
        ((data,),) = self.writer.execute("SELECT data FROM contents").fetchall()
        self.contents = msgspec.msgpack.decode(data, type=Contents)

    def _write_contents(self) -> None:
        self.contents.boot = self.boot
        data = msgspec.msgpack.encode(self.contents)
        self.writer.execute("REPLACE INTO contents (rowid, data) VALUES (1, ?)", (data,))

    @contextlib.contextmanager
    def reading(self) -> Iterator[sqlite3.Connection]:
        """Reads share a transaction until `end_reading`, because taking its locks costs more than finding a row."""
        try:
            if not self.reader.in_transaction:
                self.reader.execute("BEGIN")
            yield self.reader
        except sqlite3.Error as error:
            raise self.damaged(error) from error

    def read(self, statement: str, values: Sequence[object] = ()) -> Iterator[Any]:
        with self.reading() as reader:
            # `yield from` would close the cursor of a reader that has given up, perhaps after the database was closed.
            for row in reader.execute(statement, values):  # noqa: UP028
                yield row

    def find(self, statement: str, row_id: int) -> Any:
        """As `read`, for one row or None. This runs for each key that is not cached, so it makes no new cursor."""
        try:
            if not self.reader.in_transaction:
                self.finder.execute("BEGIN")
            return self.finder.execute(statement, (row_id,)).fetchone()
        except sqlite3.Error as error:
            raise self.damaged(error) from error

    def damaged(self, error: Exception) -> StoreError:
        """Give the database up. The worker ends at `read_error`, even if user code swallows it."""
        self.discard()
        self.read_error = StoreError(f"cannot read {self.path}: {error}", "It will be rebuilt from the last checkpoint")
        return self.read_error

    def end_reading(self) -> None:
        """Let later reads see what was written since."""
        if self.reader.in_transaction:
            self.reader.execute("COMMIT")

    def used_bytes(self) -> int:
        statement = "SELECT * FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
        ((pages, free, size),) = self.read(statement)
        return int((pages - free) * size)

    def close(self) -> None:
        while self._connections:
            self._connections.pop().close()

    def discard(self) -> None:
        for suffix in ("", "-wal", "-shm"):
            Path(f"{self.path}{suffix}").unlink(missing_ok=True)

    @contextlib.contextmanager
    def errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError) as error:
            if getattr(error, "sqlite_errorcode", 0) & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
                raise self.damaged(error) from error
            raise StoreError(f"cannot write {self.path}: {error}", disk_error_fix(error, self.path.parent)) from error

    def _connect(self, statements: int = WRITE_STATEMENTS) -> sqlite3.Connection:
        connection = sqlite3.connect(
            self.path, timeout=1.0, isolation_level=None, check_same_thread=False, cached_statements=statements
        )
        self._connections.append(connection)
        connection.execute(f"PRAGMA synchronous = {'OFF' if self.boot else 'NORMAL'}")
        set_cache(connection, self.cache_bytes)
        return connection

    def _share(self) -> None:
        self.writer.executescript("PRAGMA journal_mode = WAL; PRAGMA wal_autocheckpoint = 0")
        self.writer.execute(f"PRAGMA busy_timeout = {round(1000 * BUSY_S)}")
        self.reader = self._connect(READ_STATEMENTS)
        self.finder = self.reader.cursor()


def set_cache(connection: sqlite3.Connection, size: int) -> None:
    connection.execute(f"PRAGMA cache_size = -{size >> 10}")


def move_database(old_path: Path, new_path: Path) -> None:
    """Rename a database that nobody has open, if there is one. After a crash, call it again. Raises OSError."""
    if not old_path.exists():
        return
    # The log must never be parted from its file, or be found beside another one.
    for suffix in ("", "-wal", "-shm"):
        Path(f"{new_path}{suffix}").unlink(missing_ok=True)
    with contextlib.suppress(FileNotFoundError):
        Path(f"{new_path}-wal").hardlink_to(f"{old_path}-wal")
    old_path.rename(new_path)
    for suffix in ("-wal", "-shm"):
        Path(f"{old_path}{suffix}").unlink(missing_ok=True)
