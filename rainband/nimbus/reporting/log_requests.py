"""Collects the log entries that supervisors find for a query. Pure.

ask(query)             asks supervisors a and b. There is no answer yet, so both are `silent`
hear(found by a)
ask(query) again       returns a's entries, and only b is silent
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from rainband.records.logs import LINES_MAX, FoundLogs, LogQuery, Logs
from rainband.runtime.host.directories import newest_run, runs_before

KEPT_S = 10.0
QUERIES_MAX = 32


@dataclass(slots=True)
class LogRequest:
    """A query that was sent to the supervisors `asked` at the time `at`, and their answers so far."""

    at: float
    asked: frozenset[str]
    found: dict[str, FoundLogs] = field(default_factory=dict)


class LogRequests:
    """The answers by query. After KEPT_S they are outdated, and the supervisors are asked again."""

    def __init__(self) -> None:
        self._requests: dict[LogQuery, LogRequest] = {}
        self._to_ask: list[tuple[LogQuery, frozenset[str]]] = []

    def ask(self, query: LogQuery, supervisors: Iterable[str], now: float, fresh: bool = False) -> Logs:
        """The entries found so far. The first call for a query lets `take` return it, to be sent to `supervisors`."""
        for old in [known for known, request in self._requests.items() if now > request.at + KEPT_S]:
            del self._requests[old]
        request = self._requests.get(query)
        if request is None or fresh:
            while len(self._requests) >= QUERIES_MAX:
                del self._requests[next(iter(self._requests))]
            request = self._requests[query] = LogRequest(now, frozenset(supervisors))
            self._to_ask.append((query, request.asked))
        runs = {run for answer in request.found.values() for run in (answer.run, *answer.earlier_runs)}
        newest = newest_run(runs, query.name)
        # A host that the topology has left has searched an earlier run.
        answers = [answer for answer in request.found.values() if answer.run in ("", newest)]
        entries = sorted([entry for answer in answers for entry in answer.entries], key=lambda entry: entry.at)
        wanted = max(1, min(query.lines, LINES_MAX))
        truncated = len(entries) > wanted or any(answer.truncated for answer in answers)
        return Logs(
            lines=tuple(entries[-wanted:]),
            truncated=truncated,
            silent=tuple(sorted(request.asked - request.found.keys())),
            run=newest,
            earlier_runs=tuple(runs_before(runs, newest)),
        )

    def hear(self, found: FoundLogs) -> None:
        """Add the answer of a supervisor, or ignore it if there was no such query."""
        request = self._requests.get(found.query)
        if request is not None and found.supervisor in request.asked:
            request.found[found.supervisor] = found

    def take(self) -> list[tuple[LogQuery, frozenset[str]]]:
        """The new queries since the last call, each with the supervisors to ask."""
        asked, self._to_ask = self._to_ask, []
        return asked
