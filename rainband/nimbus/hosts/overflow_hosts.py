"""Knows which hosts have overflow files, and sends those after their topology. Pure.

    overflow_hosts   by supervisor, its folders that have files. It is stored, because a lost host never reports again

Only a worker on its host answers for a file. So a host without a worker of that topology sends its files to one that
has a worker. A drained host sends them to any other host, if need be.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from rainband.nimbus.hosts.partners import has_room
from rainband.nimbus.store.interface import Put
from rainband.nimbus.topologies import KnownTopologies
from rainband.records.copies import OverflowFolder, OverflowMove, Partner
from rainband.records.heartbeats import SupervisorHeartbeat
from rainband.runtime.host.directories import name_of_run

KEY = "overflow_hosts"

FoldersByHost = dict[str, tuple[OverflowFolder, ...]]


class OverflowHosts:
    """The overflow folders of all supervisors, as stored in `values`."""

    def __init__(self, topologies: KnownTopologies, values: Mapping[str, bytes]) -> None:
        self._topologies = topologies
        self._registry = topologies.registry
        try:
            self._folders = msgspec.msgpack.decode(values[KEY], type=FoldersByHost)
        except KeyError, msgspec.DecodeError:
            self._folders = {}

    def hear(self, beat: SupervisorHeartbeat) -> None:
        """Store what a supervisor has. Raises StoreError."""
        folders = tuple(sorted(beat.overflow if beat.filled_overflow is None else beat.filled_overflow))
        if folders != self._folders.get(beat.supervisor, ()):
            updated = {host: known for host, known in (self._folders | {beat.supervisor: folders}).items() if known}
            self._topologies.store.write(self._topologies.epoch, [Put(KEY, msgspec.msgpack.encode(updated))])
            self._folders = updated

    def list_unreached(self, name: str) -> tuple[str, ...]:
        """Return the supervisors that have files of a topology, but none of its workers."""
        folder = name, self._topologies.drops.count(name)
        holders = {host for host, folders in self._folders.items() if folder in folders}
        return tuple(sorted(holders - self._find_hosts(name))) if holders else ()

    def list_moves(self, beat: SupervisorHeartbeat) -> tuple[OverflowMove, ...]:
        """Return the folders that a supervisor must send now."""
        moves = []
        for name, drops in self._list_movable(beat):
            runs = [*beat.known, *[worker.topology_id for worker in beat.workers]]
            is_in_use = beat.supervisor in self._find_hosts(name) or name in map(name_of_run, runs)
            if not is_in_use and (heir := self._choose_heir(name, beat.supervisor)) is not None:
                moves.append(OverflowMove((name, drops), Partner(heir.supervisor, f"{heir.host}:{heir.copy_port}")))
        return tuple(moves)

    def list_leaving(self, supervisor: str) -> list[str]:
        """Return the topologies whose files a drain of this supervisor must wait for."""
        beat = self._registry.newest(supervisor)
        if beat is None or not self._registry.liveness.alive(supervisor):
            return []
        return [name for name, _ in self._list_movable(beat)]

    def list_heirs(self, supervisor: str) -> list[SupervisorHeartbeat]:
        """Return the other supervisors that can take files."""
        return [
            other
            for other in self._registry.alive_heartbeats()
            if other.supervisor != supervisor and other.supervisor not in self._topologies.capacity.drained
            if other.filled_overflow is not None and other.copy_port and has_room(other)
        ]

    def _list_movable(self, beat: SupervisorHeartbeat) -> list[OverflowFolder]:
        return [
            (name, drops) for name, drops in beat.filled_overflow or () if drops == self._topologies.drops.count(name)
        ]

    def _find_hosts(self, name: str) -> set[str]:
        return {host for entry in self._topologies.entries.values() if entry.name == name for host in entry.supervisors}

    def _choose_heir(self, name: str, owner: str) -> SupervisorHeartbeat | None:
        heirs, hosts = self.list_heirs(owner), self._find_hosts(name)
        candidates = [heir for heir in heirs if heir.supervisor in hosts]
        if not candidates and owner in self._topologies.capacity.drained:
            candidates = heirs
        return min(candidates, key=lambda heir: heir.supervisor, default=None)
