"""Keeps the answers of a function on disk by their input, so that a replay after a crash need not ask again.

Each step has one SQLite file, which the workers of a host share. It is no part of a checkpoint, since its purpose is
to outlive what was not checkpointed.
"""

from __future__ import annotations

import hashlib
import pickle
import sqlite3
import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress
from math import inf
from os import PathLike
from pathlib import Path
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import msgspec

from rainband import InvalidTopology, TopologyContext, Tuple, UsageError
from rainband.core.fingerprints.callees import fingerprint_callees
from rainband.core.fingerprints.constants import makings_of
from rainband.core.migrations.answers import list_first_makings
from rainband.core.migrations.pickles import unpickle
from rainband.core.storage.local_files import find_other_spelling

ANSWERS_MB = 1024.0
BUSY_S = 10.0
SETUP = """
    PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 32;
    PRAGMA journal_size_limit = 131072;
    CREATE TABLE IF NOT EXISTS answers (input BLOB UNIQUE, at REAL, answer BLOB);
    CREATE TABLE IF NOT EXISTS heirs (version BLOB PRIMARY KEY, fingerprint BLOB);
    CREATE TABLE IF NOT EXISTS callees (prefix BLOB, name TEXT, digest TEXT, UNIQUE (prefix, name, digest))"""
USED = """
    SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"""
DROP_OLDEST = "DELETE FROM answers WHERE rowid <= (SELECT min(rowid) + (max(rowid) - min(rowid)) / 10 FROM answers)"


class KeptAnswers:
    """Beyond `size_mb`, the oldest are dropped. The answers of another version of `function` are not found.

    The `fingerprint` covers all constants of the function. `version` is the hash of 0.3.0, which missed some. So the
    answers under a version belong to the first fingerprint that comes with it, its *heir*.

    These digests depend on line breaks. The `plain` ones do not, and each stands for the first that came with it.
    """

    callees: Mapping[str, str] = {}
    plain_callees: Mapping[str, str] = {}
    plain = b""

    def __init__(self, directory: Any, size_mb: Any, function: object) -> None:
        """Raises InvalidTopology."""
        if not isinstance(directory, str | PathLike) or not str(directory):
            raise InvalidTopology(f"keep_answers is {directory!r:.80}", "Pass the path of a directory")
        if isinstance(size_mb, bool) or not isinstance(size_mb, int | float) or not size_mb >= 0.1:
            raise InvalidTopology(f"keep_mb is {size_mb!r:.80}", "Pass a number of megabytes, at least 0.1")
        self.directory = Path(directory).absolute()
        self.bytes_max = size_mb * 1e6
        self.version = self.prefix = _hash_of(list_first_makings(function))
        self.fingerprint = _hash_of(makings_of(function))
        self.callees = fingerprint_callees(function)
        self.plain = _hash_of(makings_of(function, has_line_breaks=False))
        self.plain_callees = fingerprint_callees(function, has_line_breaks=False)

    def open(self, context: TopologyContext) -> None:
        """Raises UsageError."""
        self.context, self.has_told = context, False
        self.lock = threading.Lock()  # the worker's loop looks for an answer to know what the call costs
        path = self.directory / f"{context.topology}.{context.component}.sqlite"
        try:
            self.directory.mkdir(0o700, parents=True, exist_ok=True)
            path.touch(0o600)
            if find_other_spelling(path):  # that file has the answers of another step
                path = path.with_suffix(f".{hashlib.sha256(path.name.encode()).hexdigest()[:8]}.sqlite")
                path.touch(0o600)
            self.database = sqlite3.connect(path, timeout=BUSY_S, isolation_level=None, check_same_thread=False)
            self._set_up()
            is_heir = self._find_heir(self.version, self.fingerprint) == self.fingerprint
            self.prefix = self._find_heir(self.plain, self.version if is_heir else self.fingerprint)
            self._report_changed_callees(path)
        except (OSError, sqlite3.Error) as error:
            raise UsageError(f"answers cannot be stored in {path}: {error}", "Give keep_answers another path") from None

    def _set_up(self) -> None:
        # SQLite does not wait while another worker changes the journal mode of the new file.
        for _ in range(round(BUSY_S / 0.05)):
            with suppress(sqlite3.OperationalError):
                self.database.executescript(SETUP)
                return
            threading.Event().wait(0.05)
        self.database.executescript(SETUP)

    def _find_heir(self, version: bytes | str | None, candidate: Any) -> Any:
        """Return the first candidate that has come with this version. A job of an earlier release may have none."""
        if not version:
            return candidate
        self.database.execute("INSERT OR IGNORE INTO heirs VALUES (?, ?)", (version, candidate))
        return self.database.execute("SELECT fingerprint FROM heirs WHERE version = ?", (version,)).fetchone()[0]

    def _report_changed_callees(self, path: Path) -> None:
        """The answers are paid for, and the change may be harmless, so none is discarded."""
        plain = self.plain_callees
        rows = [(self.prefix, name, self._find_heir(plain.get(name), digest)) for name, digest in self.callees.items()]
        self.database.executemany("INSERT OR IGNORE INTO callees VALUES (?, ?, ?)", rows)
        query = "SELECT name FROM callees WHERE prefix = ? GROUP BY name HAVING count(*) > 1"
        if changed := [f"{name}()" for (name,) in self.database.execute(query, (self.prefix,))]:
            self.context.report_notice(
                f"keep_answers reuses answers from before a change to {', '.join(changed)} or its constants, so they "
                f"may be stale. None was discarded. To compute them again, stop the job and delete {path}"
            )

    def close(self) -> None:
        with self.lock:
            self.database.close()

    def key_of(self, given: object) -> bytes:
        """Equal inputs have equal keys in every process."""
        try:
            data = msgspec.msgpack.encode(given, enc_hook=_plain, order="deterministic")
        except TypeError, OverflowError:
            data = pickle.dumps(given)
        kind = Tuple if isinstance(given, Tuple) else type(given)  # the engine chooses among its subclasses
        return hashlib.sha256(self.prefix + kind.__name__.encode() + data).digest()

    def find(self, key: bytes, since: float = -inf) -> tuple[Any, ...]:
        """The answer in a tuple, which is empty if there is none."""
        with suppress(Exception), self.lock:  # such as an answer whose class is gone
            query = "SELECT answer FROM answers WHERE input = ? AND at > ?"
            return tuple([unpickle(row[0]) for row in self.database.execute(query, (key, since))])
        return ()

    def keep(self, answers: Mapping[bytes, object], now: float = 0.0) -> None:
        """It never raises, because the answers are paid for, and their rows should have them."""
        try:
            rows = [(key, now, _pickled(answer)) for key, answer in answers.items()]
            with self.lock:
                for row in rows:
                    if len(row[2]) < self.bytes_max / 2:
                        self._make_room(len(row[2]))
                        self.database.execute("REPLACE INTO answers VALUES (?, ?, ?)", row)
        except Exception as error:
            if not self.has_told:
                self.has_told = True
                self.context.report_notice(f"answers are not kept, so a replay asks for them again: {error}")

    def _make_room(self, size: int) -> None:
        execute = self.database.execute
        while execute(USED).fetchone()[0] + size > self.bytes_max and execute(DROP_OLDEST).rowcount:
            pass


def _pickled(answer: object) -> bytes:
    try:
        return pickle.dumps(answer)
    except pickle.PicklingError, AttributeError:  # its class cannot be imported
        return cloudpickle.dumps(answer)  # type: ignore[no-any-return]


def _plain(value: Any) -> object:
    if isinstance(value, Tuple):
        return dict(zip(value.fields, value.values, strict=True))
    for name in ("tolist", "model_dump"):  # NumPy and pydantic
        if hasattr(value, name):
            return getattr(value, name)()
    return pickle.dumps(value)


def _hash_of(makings: Iterator[object]) -> bytes:
    return hashlib.sha256(repr(list(makings)).encode()).digest()
