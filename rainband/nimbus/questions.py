"""Answers questions about topologies and the cluster, without changing anything."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from rainband.cluster.store import Store
from rainband.config.settings import Config
from rainband.metrics.diagnosis import waits_for_hosts
from rainband.metrics.health import with_health
from rainband.metrics.trends import LATELY_S
from rainband.nimbus import views
from rainband.nimbus.capacity import Capacity
from rainband.nimbus.checkpoints import TopologyCheckpoints
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.statistics import TopologyStatistics
from rainband.nimbus.terms import terms_of
from rainband.nimbus.worker_questions import WorkerQuestions
from rainband.records.checkpoints import CheckpointSummary
from rainband.records.questions import Answers, GetAnswers
from rainband.records.requests import (
    Checkpoints,
    GetCheckpoints,
    GetCluster,
    GetErrors,
    GetStatistics,
    GetTopology,
    ListTopologies,
    Response,
)
from rainband.records.statistics import Errors, Statistics, Topologies, TopologySummary


class Questions:
    """Reads the objects of the core directly. `missing` and `due` are by topology id.

    `nimbuses` returns the addresses of all Nimbuses, the leader's first. `settings` are those of this Nimbus.
    """

    def __init__(
        self,
        entries: Mapping[str, TopologyEntry],
        find: Callable[[str], TopologyEntry],
        statistics_of: Mapping[str, TopologyStatistics],
        missing: Mapping[str, int],
        due: Mapping[str, float],
        capacity: Capacity,
        worker_questions: WorkerQuestions,
        checkpoints: Mapping[str, TopologyCheckpoints],
        store: Store,
        hosts_awaited: Callable[[TopologyEntry], list[str]],
        nimbuses: Callable[[], tuple[str, ...]],
        settings: dict[str, Any],
    ) -> None:
        self._entries = entries
        self._find = find
        self._statistics_of = statistics_of
        self._missing = missing
        self._due = due
        self._registry = capacity.registry
        self._drained = capacity.drained
        self._worker_questions = worker_questions
        self._checkpoints = checkpoints
        self._store = store
        self._hosts_awaited = hosts_awaited
        self._nimbuses = nimbuses
        self._settings = settings

    def handlers(self) -> dict[type, Callable[..., Response]]:
        """The method for each kind of request."""
        return {
            ListTopologies: self._list,
            GetTopology: self._topology,
            GetStatistics: self._statistics,
            GetErrors: self._errors,
            GetAnswers: self._ask_workers,
            GetCheckpoints: self._get_checkpoints,
            GetCluster: self._cluster,
        }

    def _list(self, request: ListTopologies, now: float, wall: float) -> Response:
        entries = sorted(self._entries.values(), key=lambda entry: entry.row.number)
        return Topologies(tuple([self._summary(entry, now, wall) for entry in entries]))

    def _topology(self, request: GetTopology, now: float, wall: float) -> Response:
        entry = self._find(request.name)
        summary = self._summary(entry, now, wall)
        return msgspec.structs.replace(summary, plan=entry.plan.encode(), assignment=entry.assignment)

    def _summary(self, entry: TopologyEntry, now: float, wall: float) -> TopologySummary:
        due = self._due.get(entry.topology_id) if not entry.row.moving else None
        statistics = self._statistics_of[entry.topology_id]
        return views.summary(
            entry,
            missing=self._missing.get(entry.topology_id, 0),
            running=statistics.running(entry),
            drained=statistics.finished(entry),
            due_s=max(0.0, due - now) if due is not None else None,
            wall=wall,
        )

    def _statistics(self, request: GetStatistics, now: float, wall: float) -> Response:
        entry = self._find(request.name)
        reports = self._statistics_of[entry.topology_id]
        statistics = reports.statistics(
            entry,
            missing=self._missing.get(entry.topology_id, 0),
            wanted=views.workers_wanted_by(entry),
            uptime_s=views.uptime_s(entry, wall),
        )
        if self._registry.awaits_any(entry.supervisors):
            statistics = msgspec.structs.replace(statistics, partial=True)
        if silent := self._registry.silent_s(entry.supervisors, now) or reports.silent_s(now):
            statistics = msgspec.structs.replace(statistics, silent=silent)
        if away := self._hosts_awaited(entry):
            statistics = msgspec.structs.replace(statistics, diagnosis=waits_for_hosts(away))
        overdue_s = self._checkpoint_overdue_s(entry, statistics, wall) if entry.plan.has_state else 0.0
        error, terms = self._write_error(entry), terms_of(entry.plan)
        return with_health(statistics, reports.lately(now), entry.plan.has_state, overdue_s, error, terms)

    def _write_error(self, entry: TopologyEntry) -> str:
        """Who keeps failing to store its checkpoints and why, or ''."""
        known = self._checkpoints.get(entry.topology_id, TopologyCheckpoints())
        return self._statistics_of[entry.topology_id].write_error(entry) or known.write_error

    def _checkpoint_overdue_s(self, entry: TopologyEntry, statistics: Statistics, wall: float) -> float:
        """For how long the workers have run without a checkpoint, or 0 while that is normal."""
        last = self._checkpoints.get(entry.topology_id, TopologyCheckpoints()).last
        age_s = min([worker.uptime_s for worker in statistics.workers], default=0.0)
        if last is not None:
            age_s = min(age_s, wall - last.at)
        interval_s: float = Config(entry.plan.config)["topology.checkpoint.interval.secs"]
        return age_s if age_s > LATELY_S + 2 * interval_s else 0.0

    def _errors(self, request: GetErrors, now: float, wall: float) -> Response:
        entry = self._find(request.name)
        views.check_component(entry, request.component)
        return Errors(self._statistics_of[entry.topology_id].errors(request.component))

    def _ask_workers(self, request: GetAnswers, now: float, wall: float) -> Response:
        entry = self._find(request.name)
        asked = self._worker_questions.ask(
            entry.topology_id, request.question, entry.supervisors, now, request.repeat
        )
        return Answers(asked)

    def _get_checkpoints(self, request: GetCheckpoints, now: float, wall: float) -> Response:
        entry = self._find(request.name)
        known = self._checkpoints.get(entry.topology_id, TopologyCheckpoints())
        error = self._write_error(entry)
        failing = [CheckpointSummary(known.number + 1, wall, dropped=error)] if error else []
        return Checkpoints((*known.recent, *failing))

    def _cluster(self, request: GetCluster, now: float, wall: float) -> Response:
        return views.cluster(
            self._entries.values(),
            self._registry,
            now,
            drained=self._drained,
            nimbuses=self._nimbuses(),
            cluster_id=self._store.cluster_id,
            state=type(self._store).__name__.removesuffix("Store").lower(),
            settings=self._settings,
        )
