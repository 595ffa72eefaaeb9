"""Records the history of all topologies: the statistics and errors of each, every ten seconds."""

from __future__ import annotations

from collections.abc import Callable

from rainband.nimbus.store.history_points import between, totals
from rainband.nimbus.store.history_store import HistoryStore
from rainband.records.heartbeats import ErrorRecord
from rainband.records.history import History, HistoryPoint, SavedTotals
from rainband.records.requests import GetErrors, GetHistory, GetStatistics, ListTopologies, Request, Response
from rainband.records.statistics import Errors, Statistics, Topologies

LOOK_S = 10.0
TURNS = 10
TOTALS_S = 3.0
SAME_START_S = 0.5


class HistoryRecorder:
    """`ask` queries the core like any client. Topologies take turns, so that many of them do not cause a burst."""

    def __init__(self, store: HistoryStore) -> None:
        self.store = store
        self._last: dict[str, tuple[float, str, HistoryPoint]] = {}
        self._errors: dict[str, tuple[ErrorRecord, ...]] = {}
        self._names: list[str] = []
        self._turn = 1
        self._next_at = 0.0
        self._totals_at = 0.0
        self._began_at = float("inf")

    def look(self, ask: Callable[[Request], Response], now: float, wall: float) -> None:
        """Record the next topology. Call this about once a second."""
        if now < self._next_at:
            return
        self._next_at, self._began_at = now + LOOK_S / TURNS, min(self._began_at, now)
        if not self._names:
            answer = ask(ListTopologies())
            self._names = [topology.name for topology in answer.topologies] if isinstance(answer, Topologies) else []
            self._last = {name: last for name, last in self._last.items() if name in self._names}
            self._errors = {name: errors for name, errors in self._errors.items() if name in self._names}
            self._turn = max(1, -(-len(self._names) // TURNS))
        turn, self._names = self._names[: self._turn], self._names[self._turn :]
        for name in turn:
            looked_at, topology_id, earlier = self._last.get(name, (now - LOOK_S, "", None))
            if now < looked_at + LOOK_S - LOOK_S / TURNS / 2:
                continue
            statistics = ask(GetStatistics(name))
            if isinstance(statistics, Statistics):
                # A new leader's totals lack the workers that it has not heard yet. They would look like a burst.
                if now < self._began_at + LOOK_S and len(statistics.workers) < statistics.workers_wanted:
                    continue
                found = totals(statistics, wall)
                self._last[name] = now, statistics.topology_id, found
                if earlier is not None and found.at > earlier.at:
                    # A rescaled topology has another id too, but its uptime and its totals continue.
                    is_new_version = topology_id != statistics.topology_id and not has_same_start(earlier, found)
                    self.store.append(name, between(earlier, found, is_new_version))
                self._save_errors(name, statistics.topology_id, ask(GetErrors(name)), wall)

    def _save_errors(self, name: str, topology_id: str, answer: Response, wall: float) -> None:
        if isinstance(answer, Errors) and answer.errors != self._errors.get(name, ()):
            self._errors[name] = answer.errors
            self.store.save_errors(topology_id, answer.errors, wall)

    def save_totals(self, totals: Callable[[], dict[str, SavedTotals]], now: float) -> None:
        """Store the totals of all topologies, if that is due."""
        if now >= self._totals_at:
            self._totals_at = now + TOTALS_S
            self.store.save_totals(totals())

    def answer(self, request: GetHistory, wall: float) -> History:
        """The requested points, even of a topology that no longer exists."""
        return History(tuple(self.store.read(request.name, wall - request.seconds)))


def has_same_start(one: HistoryPoint, other: HistoryPoint) -> bool:
    return abs((one.at - one.seconds) - (other.at - other.seconds)) < SAME_START_S
