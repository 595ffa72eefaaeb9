"""Knows which workers are still shutting down, and which were killed before their `cleanup` had finished. Pure.

Their topology has usually been replaced or removed by then, so they are matched by its name.
"""

from __future__ import annotations

from rainband.nimbus.topologies import KnownTopologies
from rainband.records.heartbeats import ErrorRecord, SlotProcess, SupervisorHeartbeat
from rainband.records.placement import Slot
from rainband.records.requests import GetShutdowns, Shutdowns
from rainband.records.spares import NO_SPARE

SILENT_S = 5.0  # no command waits for a supervisor that has been silent for longer


class WorkerShutdowns:
    def __init__(self, topologies: KnownTopologies) -> None:
        self._topologies = topologies
        self._heard: dict[str, tuple[float, tuple[SlotProcess, ...]]] = {}

    def hear(self, beat: SupervisorHeartbeat, now: float) -> None:
        """Add each new cut-off to the errors of the version that runs now."""
        _, earlier = self._heard.pop(beat.supervisor, (now, ()))
        if beat.processes:
            self._heard[beat.supervisor] = now, beat.processes
        for process in beat.processes:
            if process.cut_off and process not in earlier:
                for known in self._topologies.by_id.values():
                    if known.entry.name == _name_of(process):
                        known.reports.error_log.add([process.cut_off])

    def handle(self, request: GetShutdowns, now: float, wall: float) -> Shutdowns:
        stopping, cut_off = 0, []
        for supervisor, (heard_at, processes) in self._heard.items():
            for process in [each for each in processes if request.name in (_name_of(each), each.topology_id)]:
                entry = self._topologies.entries.get(process.topology_id)
                assigned = entry.slots_by_supervisor.get(supervisor, ()) if entry else ()
                if process.cut_off:
                    cut_off.append(process.cut_off)
                elif Slot(supervisor, process.port) not in assigned and now < heard_at + SILENT_S:
                    stopping += 1
        return Shutdowns(stopping, tuple(cut_off), self._list_slow_starts(request.name))

    def _list_slow_starts(self, name: str) -> tuple[ErrorRecord, ...]:
        if self._topologies.capacity.named(name) is None:
            return ()
        known = self._topologies.find(name)
        notices = [error for error in known.reports.error_log.newest() if error.code == NO_SPARE]
        return tuple(filter(None, [*notices, known.slow_import]))


def _name_of(process: SlotProcess) -> str:
    return process.topology_id.rsplit("-", 2)[0]
