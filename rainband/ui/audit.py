"""The audit log of all changes made through the page or its API, with one JSON document per line."""

from __future__ import annotations

from pathlib import Path

from rainband.core.clock import Clock
from rainband.records.record import Record
from rainband.runtime.host.audit_file import append_entry, time_of
from rainband.ui.access import Caller, Person

STRANGERS_MAX = 100  # entries a minute, so that callers without a token cannot fill the disk


class AuditEntry(Record, frozen=True):
    """One request for a change, even if it was refused. `answer` is its HTTP status. `caller` is "" if unknown.

    Behind a login proxy, `caller` is the person, and `proxy` the name of the proxy's token.
    """

    at: str
    caller: str
    address: str
    path: str
    order: object
    answer: int
    problem: str = ""
    proxy: str = ""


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
            problem += ". Further commands without a valid token are not logged for the rest of this minute"
        if self._strangers <= STRANGERS_MAX:
            self.add(None, address, path[:300], None, answer, problem)

    def add_query(self, caller: Caller, address: str, path: str, order: object, answer: int, problem: str) -> None:
        """Add a question about state or a sink. These are asked all the time, so equal ones get one entry a minute.

        Its keys are users' data, which may be masked. So it has only the component, and no text that may quote a key.
        """
        minute, component = int(self._clock.now() // 60), getattr(order, "component", "")[:100]
        self._queries = self._queries if self._queries[0] == minute else (minute, set())
        if (kind := (caller, address, answer, (path, component) if answer == 200 else None)) not in self._queries[1]:
            self._queries[1].add(kind)
            self.add(caller, address, path, {"component": component}, answer, problem if order is None else "")

    def add(self, caller: Caller | None, address: str, path: str, order: object, answer: int, problem: str) -> None:
        name, proxy = caller.name if caller else "", caller.proxy if isinstance(caller, Person) else ""
        append_entry(self.path, AuditEntry(time_of(self._clock), name, address, path, order, answer, problem, proxy))
