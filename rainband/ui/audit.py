"""The audit log of all changes made through the page or its API, with one JSON document per line."""

from __future__ import annotations

import logging
import os
from datetime import UTC, datetime
from pathlib import Path

from rainband.clock import Clock
from rainband.records.as_json import to_json
from rainband.records.record import Record

log = logging.getLogger("rainband.ui")
STRANGERS_MAX = 100  # entries a minute, so that callers without a token cannot fill the disk


class AuditEntry(Record, frozen=True):
    """One request for a change, even if it was refused. `answer` is its HTTP status. `caller` is "" if unknown."""

    at: str
    caller: str
    address: str
    path: str
    order: object
    answer: int
    problem: str = ""


class AuditLog:
    """Appends to the file at `path`. If that fails, the entry goes to the log, and the request continues."""

    def __init__(self, path: Path, clock: Clock) -> None:
        self.path = path
        self._clock = clock
        self._minute = self._strangers = 0
        self._queries: tuple[int, set[object]] = (0, set())  # a minute, and the kinds of questions that it has had

    def add_stranger(self, address: str, path: str, answer: int, problem: str) -> None:
        """Add an order that was refused before its caller was known."""
        minute = int(self._clock.now() // 60)
        self._minute, self._strangers = minute, self._strangers + 1 if minute == self._minute else 1
        if self._strangers == STRANGERS_MAX:
            problem += ". Further orders without a valid token are left out for the rest of this minute"
        if self._strangers <= STRANGERS_MAX:
            self.add("", address, path[:300], None, answer, problem)

    def add_query(self, caller: str, address: str, path: str, order: object, answer: int, problem: str) -> None:
        """Add a question about state. Applications ask all the time, so equal ones get one entry a minute.

        Its keys are users' data, which may be masked. So it has only the component, and no text that may quote a key.
        """
        minute, component = int(self._clock.now() // 60), getattr(order, "component", "")[:100]
        self._queries = self._queries if self._queries[0] == minute else (minute, set())
        if (kind := (caller, address, answer, (path, component) if answer == 200 else None)) not in self._queries[1]:
            self._queries[1].add(kind)
            self.add(caller, address, path, {"component": component}, answer, problem if order is None else "")

    def add(self, caller: str, address: str, path: str, order: object, answer: int, problem: str) -> None:
        at = datetime.fromtimestamp(self._clock.wall(), UTC).isoformat(timespec="milliseconds")
        line = to_json(AuditEntry(at, caller, address, path, order, answer, problem))
        try:
            self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            handle = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
            try:
                os.write(handle, line.encode() + b"\n")
            finally:
                os.close(handle)
        except OSError as error:
            log.error("cannot write to the audit log %s: %s: %s", self.path, error.strerror, line)
