"""Asks Nimbus whether this worker is still needed while it has no supervisor.

A worker outlives its supervisor. Meanwhile its topology may be killed, or its tasks may be moved. The worker stops only
if the leading Nimbus of its own cluster says that the topology is gone, or has a newer assignment without the worker's
slot. In all other cases, and if Nimbus does not answer, it continues.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from pathlib import Path

from rainband.errors import RainbandError, TopologyNotFound
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.calls import RpcClient
from rainband.records.placement import Assignment, Slot
from rainband.records.requests import GetCluster, GetTopology, Request, Response
from rainband.records.statistics import ClusterSummary, TopologySummary
from rainband.runtime.host.directories import read_nimbus

SILENT_S = 5.0
KILLED = "the topology was killed"
MOVED = "its tasks were moved"


class OrphanCheck:
    """`unwanted` is the reason why Nimbus no longer needs the worker, or ''. Asks Nimbus on its own thread."""

    def __init__(self, topologies: Path, keys: Keys, name: str, slot: Slot, wake: Callable[[], None]) -> None:
        self.unwanted = ""
        self._topologies = topologies
        self._keys = keys
        self._name = name
        self._slot = slot
        self._wake = wake
        self._asking = False
        self._ask_at = 0.0

    def check(self, now: float, heard: bool, assignment: Assignment) -> None:
        """Call this at intervals. `heard`: a supervisor receives our heartbeats. `assignment` is our current one."""
        if heard or self._ask_at == 0.0:
            self._ask_at = now + SILENT_S
        elif now >= self._ask_at and not self._asking:
            self._ask_at = now + SILENT_S
            known = read_nimbus(self._topologies)
            if known is not None:
                self._asking = True
                arguments = (*known, assignment)
                threading.Thread(target=self._ask, args=arguments, name="rainband-orphan-check", daemon=True).start()

    def _ask(self, cluster_id: str, seeds: tuple[str, ...], assignment: Assignment) -> None:
        try:
            client = RpcClient(seeds, keys=self._keys)
            try:
                self.unwanted = why_unwanted(client.call, cluster_id, self._name, self._slot, assignment)
            finally:
                client.close()
        except RainbandError:
            pass  # without an answer, continue
        finally:
            self._asking = False
            self._wake()


def why_unwanted(
    call: Callable[[Request], Response], cluster_id: str, name: str, slot: Slot, assignment: Assignment
) -> str:
    """The reason why the Nimbus of that cluster no longer needs the worker on `slot`, or ''. Raises the errors of
    `call`.
    """
    cluster = call(GetCluster())
    if not isinstance(cluster, ClusterSummary) or cluster.cluster_id != cluster_id:
        return ""
    try:
        found = call(GetTopology(name))
    except TopologyNotFound:
        return KILLED
    if not isinstance(found, TopologySummary):
        return ""
    if found.topology_id != assignment.topology_id:
        return KILLED
    newest = found.assignment
    if newest is None or (newest.epoch, newest.version) <= (assignment.epoch, assignment.version):
        return ""
    return "" if newest.on(slot) else MOVED
