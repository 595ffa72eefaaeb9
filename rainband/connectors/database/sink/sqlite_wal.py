"""Keeps the SQLite files that a sink has created in WAL mode while it runs, so that commits do not lock readers out.

SQLite finds a write-ahead log by its name alone, and would apply it to any file that takes the database's place. So:

- The log is emptied after each transaction. If a reader still needs its pages, a timer keeps trying.
- A connection whose file was renamed empties the log into it, or else moves the log there. A deleted file's log goes.
- Each commit advances a *stamp* in the file's header. After a crash, that shows whether the log continues this file.

The stamp is the `application_id`, whose first byte marks the file as a sink's. Only SQLite may open the database file,
because closing any descriptor of it would release all locks of this process.
"""

from __future__ import annotations

import fcntl
import os
import secrets
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import psutil
import sqlalchemy as sql
from sqlalchemy import Connection, Engine

from rainband.connectors.database.connection import inode_of

STAMPS = range(0x7F00_0000, 0x8000_0000)  # a file starts at a random one, and they wrap around
READERS_WAIT_MS = 10
RETRY_S = 0.1
# WAL needs memory that all users of the file share, which network file systems and the mounts of VMs do not give.
LOCAL_DISKS = {"apfs", "bcachefs", "btrfs", "ext2", "ext3", "ext4", "f2fs", "hfs", "overlay", "tmpfs", "xfs", "zfs"}
LOG_HEADER_BYTES, FRAME_HEADER_BYTES = 32, 24  # https://www.sqlite.org/fileformat2.html
SCHEMA_VERSION_OFFSET, STAMP_OFFSET = 40, 68


class Header(NamedTuple):
    """A copy made by VACUUM INTO has the same stamp but other pages. It differs in its higher schema version."""

    stamp: int
    schema_version: int


class WalKeeper:
    """Follows the connections of an engine, which include those of a subclass of the sink."""

    def __init__(self, file: str, allows_wal: bool, notify: Callable[[str], None]) -> None:
        self.file = Path(file).absolute()
        self.allows_wal = allows_wal
        self.wants_wal = allows_wal and is_on_local_disk(self.file)
        self._notify = notify
        self._has_notified = False
        self._lock = threading.RLock()  # keeps the timer away from connections that are in use
        self._unfinished: dict[sqlite3.Connection, Any] = {}  # idle connections whose log is not empty, with records
        self._timer: threading.Timer | None = None

    def attach(self, engine: Engine) -> None:
        sql.event.listen(engine, "connect", self._set_up, insert=True)  # before anything reads the file
        sql.event.listen(engine, "checkout", self._check_files)
        sql.event.listen(engine, "commit", self._advance_stamp)
        sql.event.listen(engine, "checkin", self._empty_log)
        sql.event.listen(engine, "close", self._leave_log)
        sql.event.listen(engine, "engine_disposed", self._end_wal)
        if not self.allows_wal:
            self._end_wal(engine)

    def _set_up(self, database: sqlite3.Connection, record: Any) -> None:
        with self._alone() as path:
            if path.stat().st_size == 0 and self.wants_wal:
                remove_log(path)
                database.execute(f"PRAGMA application_id = {secrets.choice(STAMPS)}")
            if _pragma(database, "application_id") in STAMPS and self._set_journal_mode(database):
                database.execute("PRAGMA synchronous = FULL")
                record.info["stamp"] = _pragma(database, "application_id")  # this read also opens the log
                record.info["opened"] = path, inode_of(str(path)), inode_of(f"{path}-wal")

    def _set_journal_mode(self, database: sqlite3.Connection) -> bool:
        """For a file that a sink has created. Returns whether there is a log to look after."""
        if self.wants_wal:
            _pragma(database, "journal_mode = WAL")
            return True
        if self.allows_wal or _try_pragma(database, "journal_mode = DELETE", READERS_WAIT_MS) == "delete":
            return False
        if not self._has_notified:
            self._has_notified = True
            self._notify(f"{self.file} stays in WAL mode despite wal=False, until other programs have closed it")
        return True

    def _check_files(self, database: sqlite3.Connection, record: Any, _proxy: object) -> None:
        """Reconnect if the log is gone or the file was overwritten. In WAL mode, SQLite would trust its cache."""
        with self._lock:
            self._unfinished.pop(database, None)
        if "changed_at" not in record.info:
            return
        path, _, log_inode = record.info["opened"]
        if inode_of(f"{path}-wal") != log_inode:
            raise sql.exc.DisconnectionError
        if record.info["changed_at"] != _changed_at(self.file):  # which is harmless if other tasks have committed
            header = header_in_file(self.file)
            if header is not None and not _follows(header.stamp, record.info["stamp"] + 1, commits_max=10_000):
                raise sql.exc.DisconnectionError

    def _advance_stamp(self, connection: Connection) -> None:
        database: Any = connection.connection.driver_connection
        if "opened" in connection.info and database.in_transaction:
            if (stamp := _pragma(database, "application_id")) in STAMPS:
                connection.info["stamp"] = stamp = STAMPS[(stamp + 1) % len(STAMPS)]
                database.execute(f"PRAGMA application_id = {stamp}")

    def _empty_log(self, database: sqlite3.Connection | None, record: Any) -> None:
        if database is None or "opened" not in record.info:
            return
        with self._lock:
            self._checkpoint(database, record, record.info["opened"][0], READERS_WAIT_MS)
        if not self.allows_wal:
            record.close()  # or the tasks would keep each other from leaving WAL mode

    def _checkpoint(self, database: sqlite3.Connection, record: Any, file: Path, wait_ms: int) -> None:
        """Empty the log into the database, which is now at `file`. If that fails, the timer tries again."""
        is_empty = _try_pragma(database, "wal_checkpoint(TRUNCATE)", wait_ms) == 0
        record.info["changed_at"] = _changed_at(self.file)
        if is_empty:
            return
        record.info["fingerprint"] = fingerprint_of(file)
        self._unfinished[database] = record
        if self._timer is None:
            self._timer = threading.Timer(RETRY_S, self._retry_all)
            self._timer.daemon = True
            self._timer.start()

    def _retry_all(self) -> None:
        with self._lock:
            self._timer = None
            for database in list(self._unfinished):
                self._retry(database)

    def _retry(self, database: sqlite3.Connection) -> None:
        """Give up if the file has changed: it was overwritten, or another task has taken over with its checkpoint."""
        record = self._unfinished.pop(database)
        file = find_open_file(*record.info["opened"])
        if file is not None and fingerprint_of(file) == record.info["fingerprint"]:
            self._checkpoint(database, record, file, wait_ms=0)

    def _leave_log(self, database: sqlite3.Connection, record: Any) -> None:
        """Before a connection closes. Another task may already have begun a new log for the new file."""
        if "opened" not in record.info:
            return
        with self._lock:
            if database in self._unfinished:
                self._retry(database)  # this works even if another program has deleted the log
            self._unfinished.pop(database, None)
        path, inode, log_inode = record.info["opened"]
        log = Path(f"{path}-wal")
        with suppress(FileNotFoundError), _locked(path.parent):
            if inode_of(str(path)) != inode and inode_of(str(log)) == log_inode:
                renamed = find_open_file(path, inode, log_inode)
                if renamed is not None and not is_foreign_log(log, renamed):
                    hand_over_log(database, path, renamed)
                remove_log(path)
            discard_foreign_log(path)

    def _end_wal(self, _engine: Engine) -> None:
        """Leave one file, which needs no write access to be read. That fails while anyone else has it open."""
        with suppress(FileNotFoundError, sqlite3.Error), self._alone() as path:
            with closing(sqlite3.connect(f"{path.as_uri()}?mode=rw", uri=True, timeout=0)) as database:
                if _pragma(database, "application_id") in STAMPS:
                    _pragma(database, "journal_mode = DELETE")

    @contextmanager
    def _alone(self) -> Iterator[Path]:
        """Keep other tasks waiting, and give the file's real path once no other file's log lies beside it."""
        path = self.file.resolve()
        with _locked(path.parent):
            discard_foreign_log(path)
            yield path


def is_on_local_disk(path: Path) -> bool:
    kinds = {Path(mount.mountpoint): mount.fstype for mount in psutil.disk_partitions(all=True)}
    return next((kinds[folder] for folder in path.resolve().parents if folder in kinds), "") in LOCAL_DISKS


def find_open_file(path: Path, inode: int, log_inode: int) -> Path | None:
    """Where the database that was opened at `path` is now. None if it was deleted, or written under its new name."""
    if inode_of(str(path)) == inode:
        return path
    with suppress(OSError, psutil.Error):
        for file in psutil.Process().open_files():
            if inode_of(file.path) == inode:
                log = f"{file.path}-wal"
                has_other_log = inode_of(log) not in (0, log_inode) and os.path.getsize(log) > 0
                return None if has_other_log else Path(file.path)
    return None


def hand_over_log(database: sqlite3.Connection, path: Path, renamed: Path) -> None:
    """Empty the log into the renamed file. If a reader prevents that, put it where SQLite will look for it."""
    if _try_pragma(database, "wal_checkpoint(TRUNCATE)", READERS_WAIT_MS) != 0:
        for suffix in ("-wal", "-shm"):
            os.replace(f"{path}{suffix}", f"{renamed}{suffix}")


def discard_foreign_log(path: Path) -> None:
    log = Path(f"{path}-wal")
    if is_foreign_log(log, path):
        os.truncate(log, 0)  # or a connection that has it open would apply it when it closes
        remove_log(path)


def is_foreign_log(log: Path, path: Path) -> bool:
    """Whether the file was put there after the log was written, and is not a state that the log leads through."""
    try:
        first = next(headers_in_log(log), None)
        if first is None or first.stamp not in STAMPS or (header := header_in_file(path)) is None:
            return False
        written = log.stat()
        if _changed_at(path) < written.st_mtime_ns:
            return False
        if _follows(header.stamp, first.stamp - 1, commits_max=written.st_size // 512):
            if header.schema_version <= first.schema_version or header in headers_in_log(log):
                return False
        return next(headers_in_log(log), None) == first  # otherwise another task has emptied it meanwhile
    except FileNotFoundError:
        return False


def headers_in_log(log: Path) -> Iterator[Header]:
    """One for each frame that holds page 1."""
    with log.open("rb") as file:
        header = file.read(LOG_HEADER_BYTES)
        frame_bytes, salts = FRAME_HEADER_BYTES + int.from_bytes(header[8:12]), header[16:24]
        while len(frame := file.read(frame_bytes)) == frame_bytes and frame[8:16] == salts:
            if int.from_bytes(frame[:4]) == 1:
                page = frame[FRAME_HEADER_BYTES:]
                yield Header(int.from_bytes(page[STAMP_OFFSET:][:4]), int.from_bytes(page[SCHEMA_VERSION_OFFSET:][:4]))


def header_in_file(path: Path) -> Header | None:
    """Without regard to the log. None if it cannot be read, as in the middle of a checkpoint."""
    with suppress(sqlite3.Error), closing(sqlite3.connect(f"{path.as_uri()}?mode=ro&immutable=1", uri=True)) as file:
        return Header(_pragma(file, "application_id"), _pragma(file, "schema_version"))
    return None


def fingerprint_of(path: Path) -> object:
    """A value that changes when the file is written, but not when it is renamed."""
    with suppress(OSError):
        return header_in_file(path), path.stat().st_mtime_ns
    return None


def remove_log(path: Path) -> None:
    for suffix in ("-wal", "-shm"):
        Path(f"{path}{suffix}").unlink(missing_ok=True)


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        with suppress(OSError):  # some network file systems cannot lock a folder
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _follows(stamp: int, earliest: int, commits_max: int) -> bool:
    return stamp in STAMPS and (stamp - earliest) % len(STAMPS) <= commits_max


def _changed_at(path: Path) -> int:
    with suppress(FileNotFoundError):
        return path.stat().st_ctime_ns
    return 0


def _try_pragma(database: sqlite3.Connection, text: str, wait_ms: int) -> Any:
    """Returns None if it fails, for example because other connections are in the way for longer than `wait_ms`."""
    usual_ms = _pragma(database, "busy_timeout")
    _pragma(database, f"busy_timeout = {wait_ms}")
    try:
        return _pragma(database, text)
    except sqlite3.Error:
        return None
    finally:
        _pragma(database, f"busy_timeout = {usual_ms}")


def _pragma(database: sqlite3.Connection, text: str) -> Any:
    return database.execute(f"PRAGMA {text}").fetchall()[0][0]
