"""`Client`, the connection of a program to a cluster. It returns a `Running` for each topology."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

from rainband.client import drains
from rainband.client.blobs import expect
from rainband.client.running import Running
from rainband.client.savepoints import Adjustments
from rainband.client.submission import dry_run, submit
from rainband.clock import SystemClock
from rainband.durations import Seconds, in_seconds
from rainband.errors import TopologyUnreadable
from rainband.messaging.keys import Keys
from rainband.messaging.rpc import TIMEOUT_S, RpcClient
from rainband.records.deploys import Outcome
from rainband.records.drains import Drain
from rainband.records.requests import GetCluster, GetTopology, ListTopologies, Request, Response
from rainband.records.statistics import ClusterSummary, Topologies, TopologySummary
from rainband.topology.graph import Topology

__all__ = ["Client", "Running"]
R = TypeVar("R", bound=Response)


class Client:
    """A connection to the leading Nimbus among `seeds` ("host:port"). Threads may share it. Use `with`, or `close()`.

    Every method raises ClusterUnavailable if no Nimbus answers within `timeout_s` seconds, or if no process listens
    there for 3 s, and NotAllowed if Nimbus has other keys. If the leader stops during a submit, the submit waits
    longer, for it or for the next leader.
    """

    def __init__(self, *seeds: str, keys: Keys | None = None, timeout_s: Seconds = TIMEOUT_S) -> None:
        self._rpc = RpcClient(seeds, in_seconds(timeout_s), keys)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Client({', '.join(map(repr, self._rpc.seeds))})"

    def submit(
        self,
        topology: Topology,
        *,
        config: Mapping[str, object] | None = None,
        sources: Mapping[str, Sequence[Sequence[object]] | Mapping[str, Any]] | None = None,
        name: str | None = None,
        active: bool = True,
        replace: bool = False,
        wait_s: Seconds | None = None,
        start_from: Path | str | None = None,
        drop_state: Sequence[str] = (),
        rename_state: Mapping[str, str] | None = None,
        project: Path | str | None = None,
        progress: Callable[[int, int], None] | None = None,
    ) -> Running:
        """Upload the topology with its code and start it. Returns as soon as Nimbus has accepted it.

        With `replace`, it takes over from the running topology of the same name, if there is one. Its spouts continue
        where the old ones stopped, if they have `position` and `seek`. The old topology runs until the new one is
        accepted. Then its spouts pause until nothing is pending, for at most `wait_s` seconds (default: the message
        timeout). Returns when the new topology has taken over, and raises NotReached if that takes 30 s longer.

        With `start_from`, the topology continues from that savepoint. With `replace`, it gets the state of the old
        topology in the same way. If no component takes some of the state, the start is refused. `drop_state` lists
        state to leave out. `rename_state` maps old names to new ones. Both take components or "COMPONENT.NAME". If the
        state of a spout is dropped, it reads from the beginning. "*" drops everything, as for a new topology.

        `config` overrides the topology's own settings. `sources` has rows that replace those of spouts. `project` is
        the directory with the code to upload (default: that of the file that built the topology). `progress(sent,
        total)` is called with numbers of bytes.
        Raises InvalidTopology, InvalidConfig, TopologyExists or VersionMismatch.
        """
        from rainband.topology.graph import checked_topology

        topology = checked_topology(topology)
        if sources:
            topology = topology.with_sources(sources)
        changed = {**(config or {}), **({} if name is None else {"topology.name": name})}
        if changed:
            topology = topology.with_config(changed)
        running = Running(topology.name, self._rpc)
        done = submit(
            self._rpc, topology, active=active, replace=replace, wait_s=in_seconds(wait_s), start_from=start_from,
            adjustments=Adjustments(drop_state, rename_state or {}), project=project, progress=progress,
        )  # fmt: skip
        if replace:
            running.wait_replaced(done.topology_id)
        return running

    def dry_run(
        self,
        topology: Topology,
        *,
        replace: bool = False,
        start_from: Path | str | None = None,
        drop_state: Sequence[str] = (),
        rename_state: Mapping[str, str] | None = None,
    ) -> list[Outcome]:
        """What `submit` would do with each component. Nothing is paused, so values in running state are not loaded."""
        return dry_run(self._rpc, topology, replace, start_from, Adjustments(drop_state, rename_state or {}))

    def topology(self, name: str) -> Running:
        """The topology of that name. Raises TopologyNotFound."""
        with contextlib.suppress(TopologyUnreadable):  # return it nevertheless, so that it can be killed
            name = self._call(GetTopology(name), TopologySummary).name
        return Running(name, self._rpc)

    def topologies(self) -> tuple[TopologySummary, ...]:
        """All topologies, in the order in which they were submitted."""
        return self._call(ListTopologies(), Topologies).topologies

    def cluster(self) -> ClusterSummary:
        """A summary of Nimbus, the supervisors and their slots."""
        return self._call(GetCluster(), ClusterSummary)

    def drain(
        self, supervisor: str, *, stopping: bool = False, timeout_s: Seconds = drains.TIMEOUT_S
    ) -> tuple[TopologySummary, ...]:
        """Move all tasks and their state away from a supervisor, given by id or host. Returns the topologies moved.

        Raises Refused if one of them has no room elsewhere, and NotReached if the drain has begun but is not done. With
        `stopping`, whatever has room moves, and the drain ends when the supervisor restarts.
        """
        request = Drain(supervisor, stopping=stopping)
        return drains.drain(self._rpc, request, in_seconds(timeout_s), SystemClock().now, threading.Event().wait)

    def undrain(self, supervisor: str) -> None:
        """Let a drained supervisor get tasks again."""
        drains.drain(self._rpc, Drain(supervisor, "undo"), drains.TIMEOUT_S, SystemClock().now, threading.Event().wait)

    def close(self) -> None:
        """Disconnect. Topologies keep running."""
        self._rpc.close()

    def _call(self, request: Request, kind: type[R]) -> R:
        return expect(self._rpc.call(request), kind)
