"""The SQLite file with the rows of one worker's tasks. Checkpoints are the truth: it can be built again from them.

One connection reads for the worker's loop. Another one writes, on any one thread at a time.

Syncing would take longer than the writing itself. So where the system tells its boots apart, nothing is synced: the
file survives any crash of a process, but is not trusted after the next boot.
"""

from __future__ import annotations

import contextlib
import secrets
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from math import inf
from operator import itemgetter
from pathlib import Path
from typing import Any

import msgspec

from rainband.cluster.sqlite_store import disk_error_fix
from rainband.errors import StoreError

STATEMENT_ROWS = 2048
STATEMENT_BYTES = 1 << 20  # a cached statement keeps a copy of its last values
LOADED_ROWS = 100  # records differ in size, and each size of statement must be compiled
WRITE_STATEMENTS = 12
PAGE_ROWS = 64
KEYS_AT_ONCE = 32
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
UPSERT = "ON CONFLICT (key) DO UPDATE SET data = excluded.data, due = excluded.due, rank = excluded.rank"


class Contents(msgspec.Struct):
    """What a database holds: the state of checkpoint `number`. `counts` are the worker's notes for each table."""

    id: str
    number: int = 0
    counts: list[tuple[int, int]] = []
    boot: str | None = None  # None if it was synced


class StateDatabase:
    """Raises StoreError. Call `reuse` or `rebuild` before anything else. Each connection caches `cache_bytes`."""

    def __init__(self, path: Path, cache_bytes: int) -> None:
        self.path = path
        self.cache_bytes = cache_bytes
        self.boot = BOOT_ID.read_text() if BOOT_ID.exists() else None
        self.tables: list[DatabaseTable] = []
        self.contents = Contents("")
        self.read_error: StoreError | None = None
        self._connections: list[sqlite3.Connection] = []

    def add_table(self) -> DatabaseTable:
        self.tables.append(DatabaseTable(self, f"rows_{len(self.tables)}"))
        return self.tables[-1]

    def reuse(self) -> Contents | None:
        """Open the file of an earlier worker. None if there is none, or it is incomplete or damaged."""
        with contextlib.suppress(sqlite3.Error, ValueError, msgspec.DecodeError):
            self.writer = self._connect()
            ((data,),) = self.writer.execute("SELECT data FROM contents").fetchall()
            self.contents = msgspec.json.decode(data, type=Contents)
            if self.contents.boot in (None, self.boot):
                self.contents.boot = self.boot
                self._share()
                return self.contents
        return None

    @contextlib.contextmanager
    def rebuild(self, cache_bytes: int) -> Iterator[None]:
        """Begin an empty database, and let the caller `load` its tables. It is of no use until that has ended."""
        self.close()
        self.contents = Contents(secrets.token_hex(8), boot=self.boot)
        with self.errors():
            self.discard()
            self.writer = self._connect()
            set_cache(self.writer, cache_bytes)
            self.writer.executescript("PRAGMA journal_mode = OFF; BEGIN; CREATE TABLE contents (data BLOB)")
            for table in self.tables:
                table.create()
            yield
            self.writer.execute("COMMIT")
            set_cache(self.writer, self.cache_bytes)
            self._share()
        with self.transaction():
            pass  # `contents` marks it as complete

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        """Write to tables, and store `contents` with that."""
        with self.errors():
            with self.writer:
                self.writer.execute("BEGIN")
                yield
                data = msgspec.json.encode(self.contents)
                self.writer.execute("REPLACE INTO contents (rowid, data) VALUES (1, ?)", (data,))
            # By itself SQLite would not wait for the reader, and its log would grow for ever.
            self.writer.execute("PRAGMA wal_checkpoint(RESTART)").fetchall()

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
            yield from reader.execute(statement, values)

    def find(self, statement: str, key: object) -> bytes | None:
        """As `read`, for a single value. This runs for each key that is not cached, so it makes no new cursor."""
        try:
            if not self.reader.in_transaction:
                self.finder.execute("BEGIN")
            found: tuple[bytes] | None = self.finder.execute(statement, (key,)).fetchone()
        except sqlite3.Error as error:
            raise self.damaged(error) from error
        return None if found is None else found[0]

    def damaged(self, error: Exception) -> StoreError:
        """Give the database up. The worker ends at `read_error`, even if user code swallows it."""
        self.discard()
        self.read_error = StoreError(f"cannot read {self.path}: {error}", "It is built again from the last checkpoint")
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
        self.reader = self._connect(statements=16 + 8 * len(self.tables))
        self.finder = self.reader.cursor()


def set_cache(connection: sqlite3.Connection, size: int) -> None:
    connection.execute(f"PRAGMA cache_size = -{size >> 10}")


class DatabaseTable:
    """A `StoredTable`, which can also be written."""

    def __init__(self, database: StateDatabase, name: str) -> None:
        self.database = database
        self.name = name
        self.damaged = database.damaged
        self.get: Callable[..., bytes | None] = partial(database.find, f"SELECT data FROM {name} WHERE key = ?")

    def create(self) -> None:
        # With a rowid, new rows are appended, and only the small index of keys is written at random places.
        writer, name = self.database.writer, self.name
        writer.execute(f"CREATE TABLE {name} (key UNIQUE, data BLOB, due REAL, rank REAL)")
        writer.execute(f"CREATE INDEX due_{name} ON {name} (due, rank) WHERE due IS NOT NULL")

    def get_many(self, keys: list[object]) -> list[bytes | None]:
        found: dict[object, bytes] = {}
        statement = f"SELECT key, data FROM {self.name} WHERE key IN (?{',?' * (KEYS_AT_ONCE - 1)})"
        padded = keys + keys[-1:] * (-len(keys) % KEYS_AT_ONCE)  # so that one compiled statement serves all
        with self.database.reading() as reader:
            for start in range(0, len(keys), KEYS_AT_ONCE):
                found.update(reader.execute(statement, padded[start : start + KEYS_AT_ONCE]))
        return list(map(found.get, keys))

    def with_prefix(self, prefix: str) -> Iterator[bytes]:
        # In pages, because an open cursor would keep the writer waiting.
        statement = f"SELECT key, data FROM {self.name} WHERE key > ? AND key < ? ORDER BY key LIMIT {PAGE_ROWS}"
        after = prefix
        while page := list(self.database.read(statement, (after, prefix + "\x7f"))):
            after = page[-1][0]
            yield from map(itemgetter(1), page)

    def keys_after(self, key: object, limit: int) -> list[Any]:
        statement = f"SELECT key, data FROM {self.name} WHERE key > ? ORDER BY key LIMIT ?"
        return list(self.database.read(statement, (key, limit)))

    def due_after(self, position: tuple[float, float, int], until: float, limit: int) -> list[Any]:
        # SQLite would search a comparison of all three by the time alone, and millions of rows may have one time.
        found: list[Any] = []
        for condition in ("due = ?1 AND rank = ?2 AND rowid > ?3", "due = ?1 AND rank > ?2", "due > ?1 AND due <= ?4"):
            statement = f"SELECT due, rank, rowid, data FROM {self.name} WHERE {condition} ORDER BY 1, 2, 3 LIMIT ?5"
            found += self.database.read(statement, (*position, until, limit - len(found)))
        return found

    def first_due(self, after: float) -> float:
        ((due,),) = self.database.read(f"SELECT min(due) FROM {self.name} WHERE due > ?", (after,))
        return inf if due is None else float(due)

    def due_before(self, time: float) -> Iterator[bytes]:
        statement = f"SELECT data FROM {self.name} WHERE due < ? ORDER BY due DESC"
        return chain.from_iterable(self.database.read(statement, (time,)))

    def rows_after(self, rowid: int, size: int) -> tuple[int, list[bytes]]:
        """About `size` bytes of encoded rows, in an order that changes do not disturb, and the rowid of the last."""
        found = []
        statement = f"SELECT rowid, data FROM {self.name} WHERE rowid > ? ORDER BY rowid"
        with self.database.reading() as reader, contextlib.closing(reader.execute(statement, (rowid,))) as rows:
            for rowid, data in rows:  # noqa: B007
                found.append(data)
                size -= len(data)
                if size <= 0:
                    break
        return rowid, found

    def write(self, rows: list[tuple[Any, ...]]) -> None:
        """Store or delete rows, each of which has another key."""
        with contextlib.suppress(TypeError):  # numbers beside texts
            rows.sort(key=itemgetter(0))  # so that neighbours find their page in the cache
        for start in range(0, len(rows), STATEMENT_ROWS):
            some = rows[start : start + STATEMENT_ROWS]
            self._delete(some)
            self._insert(some, STATEMENT_ROWS)

    def load(self, rows: Sequence[tuple[Any, ...]]) -> int:
        """As `write`, for the rows of one record. Returns by how many rows the table has grown."""
        before = self._last_rowid()
        self._insert(rows, LOADED_ROWS)
        return self._last_rowid() - before - self._delete(rows)

    def _last_rowid(self) -> int:
        """Each new row gets the one after it."""
        return self.database.writer.execute(f"SELECT max(rowid) FROM {self.name}").fetchone()[0] or 0

    def _insert(self, rows: Sequence[tuple[Any, ...]], rows_max: int) -> int:
        kept = [row for row in rows if row[1] is not None]
        if not kept:
            return 0
        width = len(kept[0])
        values = list(chain.from_iterable(kept))
        data = values[1::width]
        # A power of two, because each size of statement must be compiled.
        fitting = STATEMENT_BYTES >> (sum(map(len, data)) // len(data)).bit_length()
        if fitting >= rows_max:
            values[1::width] = map(bytearray, data)  # sqlite3 binds bytes more slowly than it takes to copy a few
        # With FAIL, SQLite keeps no copy of each page to undo just this statement.
        statement = f"INSERT OR FAIL INTO {self.name} VALUES {{}} {UPSERT}"
        return self._run(statement, "(?,?,?,?)" if width == 4 else "(?,?,NULL,NULL)", values, min(rows_max, fitting))

    def _delete(self, rows: Sequence[tuple[Any, ...]]) -> int:
        keys = [row[0] for row in rows if row[1] is None]
        return self._run(f"DELETE FROM {self.name} WHERE key IN ({{}})", "?", keys, STATEMENT_ROWS)

    def _run(self, statement: str, marks: str, values: list[object], rows_max: int) -> int:
        """One statement takes many rows, because after each this thread waits for the GIL. Returns the changes."""
        changes, writer, width = 0, self.database.writer, marks.count("?")
        count = width * max(1, min(rows_max, writer.getlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER) // width))
        for start in range(0, len(values), count):
            some = values[start : start + count]
            changes += writer.execute(statement.format(",".join([marks] * (len(some) // width))), some).rowcount
        return changes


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
