"""The part of Nimbus in backups and scheduled savepoints. Clients take and store both (`client/backups/archive.py`).
Pure.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from rainband.core.config.settings import Config
from rainband.errors import SavepointOutdated, TopologyNotFound
from rainband.nimbus.deploys.early_copies import EarlyCopies
from rainband.nimbus.deploys.lifecycle import Phase
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.records.backups import SCHEDULED, GetBackup, ScheduleReport, TopologyBackup
from rainband.records.deploys import CopyEarly
from rainband.records.health import Finding
from rainband.records.placement import TopologyStatus
from rainband.records.requests import Activate, Deactivate, Done, Rebalance, Request, Response, TakeSavepoint
from rainband.runtime.health.checks import degraded
from rainband.runtime.health.diagnosis import sentence

GRACE_S = 60.0


def is_scheduled(entry: TopologyEntry) -> bool:
    """Whether savepoints of it are taken on a schedule."""
    return bool(entry.plan.config.get("topology.savepoint.url")) and entry.plan.has_state and not entry.row.on_hold


def first_submitted_at(entry: TopologyEntry) -> float:
    return min([entry.row.submitted_at, *[kept.version.started_at for kept in entry.row.earlier]])


class Backups:
    """`has_schedule` is False in a cluster of one process, where nobody takes scheduled savepoints."""

    def __init__(self, topologies: KnownTopologies, copies: EarlyCopies, has_schedule: bool, now: float) -> None:
        self._topologies = topologies
        self._copies = copies
        self._has_schedule = has_schedule
        self._began = now
        self._reports: dict[str, ScheduleReport] = {}  # by name, so that they last through deploys

    def handlers(self) -> dict[type, Callable[..., Response]]:
        return {GetBackup: self._backup, ScheduleReport: self._hear}

    def _backup(self, request: GetBackup, now: float, wall: float) -> Response:
        if (record := self._topologies.killed.get(request.name)) is not None:
            last = record.earlier[-1]
            return TopologyBackup(
                name=request.name,
                topology_id=last.version.topology_id,
                at=wall,
                plan=last.plan,
                active=False,
                version=last.version.number,
                earlier=record.earlier,
                lineage=record.lineage,
                killed=replace(record, earlier=()),
            )
        known = self._topologies.find(request.name)
        entry, row = known.entry, known.entry.row
        if entry.phase is Phase.KILLING:
            raise TopologyNotFound(f"{entry.name} is being killed")
        lacks_state = entry.plan.has_state and entry.assignment is not None
        positions = {} if entry.plan.has_state else known.positions
        start = None if lacks_state or positions else row.start
        is_active = row.resume is TopologyStatus.ACTIVE
        return TopologyBackup(
            row.name,
            row.topology_id,
            wall,
            entry.plan.encode(),
            is_active,
            row.version,
            row.earlier,
            positions,
            start,
            lacks_state,
            entry.lineage,
        )

    def _hear(self, report: ScheduleReport, now: float, wall: float) -> Response:
        names = {entry.name for entry in self._topologies.entries.values()}
        self._reports = {name: one for name, one in {**self._reports, report.name: report}.items() if name in names}
        return Done()

    def findings(self, entry: TopologyEntry, now: float, wall: float) -> list[Finding]:
        """What is wrong with the scheduled savepoints of a topology."""
        if not self._has_schedule or not is_scheduled(entry):
            return []
        report = self._reports.get(entry.name)
        if report is not None and report.problem:
            text = sentence(f"The last scheduled savepoint failed: {report.problem}")
            return [degraded("no_savepoint", text, "Fix the cause. It will be retried within five minutes.")]
        age_s = min(wall - first_submitted_at(entry), now - self._began if report is None else wall - report.saved_at)
        if age_s <= 2 * Config(entry.plan.config)["topology.savepoint.interval.secs"] + GRACE_S:
            return []
        text = f"A scheduled savepoint is overdue: none was stored for {age_s / 60:,.0f} minutes."
        return [
            degraded(
                "no_savepoint",
                text,
                "All workers must be running, and Nimbus must be able to reach topology.savepoint.url.",
            )
        ]

    def age_s(self, entry: TopologyEntry, wall: float) -> float | None:
        """The time since the last scheduled savepoint, or since the first submit. None if that is not known."""
        report = self._reports.get(entry.name)
        if not self._has_schedule or not is_scheduled(entry) or report is None:
            return None
        return max(0.0, wall - (report.saved_at or first_submitted_at(entry)))

    def check_turn(self, request: Request) -> None:
        """Raises SavepointOutdated if a scheduled savepoint would disturb the copy that a user's order is making."""
        if not isinstance(request, CopyEarly | TakeSavepoint) or not request.token.startswith(SCHEDULED):
            return
        if isinstance(request, TakeSavepoint) and request.done:
            return
        token = self._copies.token_of(self._topologies.find(request.name).entry.topology_id)
        if token and not token.startswith(SCHEDULED):
            raise SavepointOutdated(f"the state of {request.name} is being copied for another operation", "Try again")

    def in_the_way_of(self, request: Request) -> KnownTopology | None:
        """The topology whose scheduled savepoint would make Nimbus refuse a user's order."""
        if not isinstance(request, Activate | Deactivate | Rebalance | CopyEarly | TakeSavepoint):
            return None
        if isinstance(request, CopyEarly | TakeSavepoint) and request.token.startswith(SCHEDULED):
            return None
        if isinstance(request, TakeSavepoint) and request.done:
            return None
        known = self._topologies.find(request.name)
        return known if known.entry.phase is Phase.SAVING and known.entry.row.saving.startswith(SCHEDULED) else None
