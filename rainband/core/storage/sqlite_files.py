"""Opens the private SQLite files of the engine, and explains their errors."""

from __future__ import annotations

import os
import sqlite3
from pathlib import Path

from rainband.core.storage.local_files import locked
from rainband.errors import Refused, StoreError, state_not_writable


def open_database(path: Path, *, synchronous: str = "FULL") -> sqlite3.Connection:
    """Open or create an SQLite file (mode 0600) in WAL mode, in which each statement commits by itself.

    Raises StoreError if it is not an SQLite file, and Refused if it cannot be opened.
    """
    try:
        os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600))
    except OSError as error:
        raise Refused(f"cannot write {path}: {error.strerror}", "Its directory must be yours, mode 0700") from None
    connection = sqlite3.connect(path, isolation_level=None, timeout=5.0, check_same_thread=False)
    try:
        # If two processes switch a new file to WAL at once, SQLite fails in one of them. This locks the directory,
        # because SQLite uses the locks of the file itself.
        with locked(path.parent):
            connection.execute("PRAGMA journal_mode = WAL")
        connection.execute(f"PRAGMA synchronous = {synchronous}")
        connection.execute("PRAGMA trusted_schema = OFF")
        connection.execute("PRAGMA cache_size = -256")  # KiB: the default of 2 MiB fills within an hour, for nothing
    except sqlite3.Error as error:
        connection.close()
        raise StoreError(f"{path}: {error}", disk_error_fix(error, path.parent)) from error
    return connection


def make_private(directory: Path) -> None:
    """Create `directory` and its missing parents, with mode 0700, whatever the umask is.

    Raises Refused if that is impossible, or if we may not write there.
    """
    try:
        for missing in [path for path in reversed((directory, *directory.parents)) if not path.exists()]:
            missing.mkdir(mode=0o700, exist_ok=True)
        directory.mkdir(exist_ok=True)
    except OSError as error:
        raise state_not_writable(directory, error) from None
    if not os.access(directory, os.W_OK | os.X_OK):
        raise state_not_writable(directory, PermissionError("permission denied"))


def disk_error_fix(error: Exception, directory: Path) -> str:
    """What to do about a disk error, or '' if that is not known."""
    text = str(error).lower()
    if "full" in text or "no space" in text:
        room = os.statvfs(directory)
        return f"Free some space in {directory}: {room.f_bavail * room.f_frsize} bytes are free"
    if "malformed" in text or "not a database" in text:
        return f"Move {directory} away and start again with an empty store. Then run: rainband restore BACKUP"
    if "readonly" in text or "read-only" in text or "unable to open" in text:
        return f"{directory} must be your directory, with mode 0700, on a writable disk"
    return ""
