"""The SQLite file with the rows of one worker's tasks. Checkpoints are the truth: it can be built again from them.

One connection reads for the worker's loop. Another one writes, on any one thread at a time.
"""

from __future__ import annotations

import contextlib
import secrets
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from operator import itemgetter
from pathlib import Path
from typing import Any

import msgspec

from rainband.cluster.sqlite_store import disk_error_fix
from rainband.errors import StoreError

STATEMENT_ROWS = 4000
UPSERT = "ON CONFLICT (key) DO UPDATE SET data = excluded.data, due = excluded.due, rank = excluded.rank"


class Contents(msgspec.Struct):
    """What a database holds: the state of checkpoint `number`. `counts` are the worker's notes for each table."""

    id: str
    number: int = 0
    counts: list[tuple[int, int]] = []


class StateDatabase:
    """Raises StoreError. Call `reuse` or `rebuild` before anything else."""

    def __init__(self, path: Path, cache_bytes: int) -> None:
        self.path = path
        self.cache_bytes = cache_bytes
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
            self._share()
            return self.contents
        return None

    @contextlib.contextmanager
    def rebuild(self) -> Iterator[None]:
        """Begin an empty database, and let the caller `load` its tables. It is of no use until that has ended."""
        self.close()
        self.contents = Contents(secrets.token_hex(8))
        with self.errors():
            self.discard()
            self.writer = self._connect()
            self.writer.executescript("PRAGMA journal_mode = OFF; BEGIN; CREATE TABLE contents (data BLOB)")
            for table in self.tables:
                table.create()
            yield
            self.writer.execute("COMMIT")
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

    def read(self, statement: str, values: Sequence[object] = ()) -> sqlite3.Cursor:
        """Reads share a transaction until `end_reading`, because taking its locks costs more than finding a row."""
        try:
            if not self.reader.in_transaction:
                self.reader.execute("BEGIN")
            return self.reader.execute(statement, values)
        except sqlite3.Error as error:
            raise self.damaged(error) from error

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
        ((pages, free, size),) = self.read(statement).fetchall()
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
            if getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_CORRUPT:
                raise self.damaged(error) from error
            raise StoreError(f"cannot write {self.path}: {error}", disk_error_fix(error, self.path.parent)) from error

    def _connect(self, statements: int = 4) -> sqlite3.Connection:
        connection = sqlite3.connect(
            self.path, timeout=1.0, isolation_level=None, check_same_thread=False, cached_statements=statements
        )
        self._connections.append(connection)
        connection.executescript(f"PRAGMA synchronous = NORMAL; PRAGMA cache_size = -{self.cache_bytes >> 11}")
        return connection

    def _share(self) -> None:
        self.writer.executescript("PRAGMA journal_mode = WAL; PRAGMA wal_autocheckpoint = 0")
        self.reader = self._connect(statements=16 + 4 * len(self.tables))
        self.finder = self.reader.cursor()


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

    def with_prefix(self, prefix: str) -> Iterator[bytes]:
        statement = f"SELECT data FROM {self.name} WHERE key >= ? AND key < ?"
        return chain.from_iterable(self.database.read(statement, (prefix, prefix + "\x7f")))

    def due_after(self, position: tuple[float, float, int], until: float, limit: int) -> list[Any]:
        # SQLite would search a comparison of all three by the time alone, and millions of rows may have one time.
        found: list[Any] = []
        for condition in ("due = ?1 AND rank = ?2 AND rowid > ?3", "due = ?1 AND rank > ?2", "due > ?1 AND due <= ?4"):
            statement = f"SELECT due, rank, rowid, data FROM {self.name} WHERE {condition} ORDER BY 1, 2, 3 LIMIT ?5"
            found += self.database.read(statement, (*position, until, limit - len(found)))
        return found

    def due_before(self, time: float) -> Iterator[bytes]:
        statement = f"SELECT data FROM {self.name} WHERE due < ? ORDER BY due DESC"
        return chain.from_iterable(self.database.read(statement, (time,)))

    def rows_after(self, rowid: int, size: int) -> tuple[int, list[bytes]]:
        """About `size` bytes of encoded rows, in an order that changes do not disturb, and the rowid of the last."""
        found = []
        statement = f"SELECT rowid, data FROM {self.name} WHERE rowid > ? ORDER BY rowid"
        with self.database.errors(), contextlib.closing(self.database.read(statement, (rowid,))) as rows:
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
        self._delete(rows)
        self._insert(rows, UPSERT)

    def load(self, rows: Sequence[tuple[Any, ...]]) -> int:
        """As `write`, but slower for rows that exist. Returns by how many rows the table has grown."""
        added = self._insert(rows, "ON CONFLICT DO NOTHING")
        if added < len(rows):
            self._insert(rows, UPSERT)
        return added - self._delete(rows)

    def _insert(self, rows: Sequence[tuple[Any, ...]], conflict: str) -> int:
        kept = [row for row in rows if row[1] is not None]
        return self._run(f"INSERT INTO {self.name} VALUES {{}} {conflict}", "(?,?,?,?)", kept)

    def _delete(self, rows: Sequence[tuple[Any, ...]]) -> int:
        return self._run(f"DELETE FROM {self.name} WHERE key IN ({{}})", "?", [row[:1] for row in rows if not row[1]])

    def _run(self, statement: str, marks: str, rows: Sequence[tuple[Any, ...]]) -> int:
        """One statement takes many rows, because after each this thread waits for the GIL. Returns the changes."""
        changes, writer = 0, self.database.writer
        count = min(STATEMENT_ROWS, writer.getlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER) // 4)
        for start in range(0, len(rows), count):
            some = rows[start : start + count]
            changes += writer.execute(statement.format(",".join([marks] * len(some))), [*chain(*some)]).rowcount
        return changes
