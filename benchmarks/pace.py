"""What fast checkpoints cost Nimbus: one topology, and 50 that all have results waiting, on a real ZooKeeper.

Nimbus is a real process. The supervisors and their workers are simulated, because 50 workers would leave it no core.
Each worker reports its next part as soon as the pace that Nimbus has granted allows.
"""

from __future__ import annotations

import platform
import tempfile
import time
from pathlib import Path
from statistics import median, quantiles

import msgspec
import zmq

from benchmarks.control import NUMBER
from benchmarks.harness import TOPOLOGIES, Cluster, cpu_of
from benchmarks.results import Result, WrongCount
from kit.zookeeper import ensemble
from rainband.messaging.sockets import endpoint, split_address
from rainband.packaging.bundle import load_topology
from rainband.records.checkpoints import FORMAT, CheckpointPart, PassPart
from rainband.records.heartbeats import (
    HeartbeatReply,
    HeartbeatWanted,
    SupervisorHeartbeat,
    WorkerHeartbeat,
    WorkerState,
)
from rainband.records.placement import Assignment
from rainband.records.requests import Request, Response
from rainband.topology.pace import FASTEST_S

SUPERVISORS, SLOTS = 5, 10
COUNTS = (1, 50)
FILES = 16
WARM_UP_S, SECONDS = 4.0, 6.0
NEVER = float("inf")


class Worker:
    """The only worker of its topology."""

    def __init__(self, assignment: Assignment) -> None:
        self.assignment = assignment
        self.port = assignment.slots()[0].port
        self.part: CheckpointPart | None = None
        self.number = 0
        self.began_at = self.due_at = self.pace_s = 0.0

    def write_part(self, now: float) -> CheckpointPart:
        self.number, self.began_at, self.due_at = self.number + 1, now, NEVER
        folder = f"/var/lib/rainband/supervisor/topologies/{self.assignment.topology_id}/state"
        files = tuple([f"{folder}/host-{self.port}-0-{self.number - age}" for age in range(FILES)])
        generation = self.assignment.generation
        self.part = CheckpointPart(self.number, generation, (1, 2, 3), files, format=FORMAT, pace_s=FASTEST_S)
        return self.part

    def heartbeat(self, now: float) -> WorkerHeartbeat:
        topology_id, version = self.assignment.topology_id, self.assignment.version
        return WorkerHeartbeat(topology_id, self.port, 1, 1, version, WorkerState.RUNNING, now, part=self.part)


class Supervisor:
    """`waits_s` has the time from each part to its confirmation."""

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]], address: str, name: str) -> None:
        self.name = name
        self.socket = context.socket(zmq.DEALER)
        self.socket.linger = 0
        self.socket.connect(endpoint(*split_address(address)))
        self.workers: dict[str, Worker] = {}
        self.beat_at = 0.0
        self.waits_s: list[float] = []

    def step(self, now: float) -> float:
        """Returns when there is more to do."""
        while self.socket.poll(0):
            self._hear(*self.socket.recv_multipart(), now)
        for topology_id, worker in self.workers.items():
            if now >= worker.due_at:
                self._send(PassPart(self.name, 1, topology_id, worker.port, worker.write_part(now)))
        if now >= self.beat_at:
            self.beat_at = now + 1.0
            beats = tuple([worker.heartbeat(now) for worker in self.workers.values()])
            known = {name: (one.assignment.epoch, one.assignment.version) for name, one in self.workers.items()}
            ports = tuple(range(6700, 6700 + SLOTS))
            self._send(SupervisorHeartbeat(self.name, "127.0.0.1", 1, ports, beats, known, platform.python_version()))
        return min([self.beat_at, *[worker.due_at for worker in self.workers.values()]])

    def _send(self, request: Request) -> None:
        self.socket.send_multipart([NUMBER.pack(1), msgspec.msgpack.encode(request)])

    def _hear(self, number: bytes, payload: bytes, now: float) -> None:
        if number == NUMBER.pack(0):
            push = msgspec.msgpack.decode(payload, type=HeartbeatWanted)
            if push.checkpoint is not None:
                self._confirm(push.topology_id, push.checkpoint.number, push.checkpoint.pace_s, now)
            return
        reply = msgspec.msgpack.decode(payload, type=Response)
        if not isinstance(reply, HeartbeatReply):
            raise WrongCount(f"Nimbus answered {reply}")
        for assignment in reply.assignments:
            self.workers.setdefault(assignment.topology_id, Worker(assignment)).assignment = assignment
        for topology_id, complete in reply.checkpoints.items():
            self._confirm(topology_id, complete, reply.paces.get(topology_id, 1.0), now)

    def _confirm(self, topology_id: str, number: int, pace_s: float, now: float) -> None:
        worker = self.workers[topology_id]
        if number == worker.number and worker.due_at == NEVER:
            worker.pace_s, worker.due_at = pace_s, worker.began_at + min(1.0, pace_s)
            self.waits_s.append(now - worker.began_at)


def run(supervisors: list[Supervisor], seconds: float) -> list[float]:
    """The waits of all checkpoints that become complete in that time."""
    poller, until = zmq.Poller(), time.monotonic() + seconds
    for supervisor in supervisors:
        supervisor.waits_s = []
        poller.register(supervisor.socket, zmq.POLLIN)
    while (now := time.monotonic()) < until:
        next_at = min([supervisor.step(now) for supervisor in supervisors])
        poller.poll(max(0, round(1000 * (next_at - time.monotonic())) + 1))
    return [wait_s for supervisor in supervisors for wait_s in supervisor.waits_s]


def measure(cluster: Cluster, supervisors: list[Supervisor], count: int) -> dict[str, float]:
    topology = load_topology(TOPOLOGIES / "intervals.py", "topology", ["1", "unused"])
    for number in range(sum([len(supervisor.workers) for supervisor in supervisors]), count):
        cluster.client.submit(topology, name=f"paced-{number}")
        run(supervisors, 0.01)
    run(supervisors, WARM_UP_S)
    workers = [worker for supervisor in supervisors for worker in supervisor.workers.values()]
    if len(workers) != count:
        raise WrongCount(f"{len(workers)} of {count} topologies were assigned")
    pid = cluster.daemons.children["nimbus"].pid
    cpu_s = cpu_of([pid])[pid]
    waits_ms = [1000 * wait_s for wait_s in run(supervisors, SECONDS)]
    return {
        "checkpoints_per_s": len(waits_ms) / SECONDS,
        "pace_ms": 1000 * median([worker.pace_s for worker in workers]),
        "confirmed_ms": median(waits_ms),
        "confirmed_p99_ms": quantiles(waits_ms, n=100, method="inclusive")[-1],
        "nimbus_percent_of_a_core": 100 * (cpu_of([pid])[pid] - cpu_s) / SECONDS,
    }


def one_round() -> dict[str, float]:
    with tempfile.TemporaryDirectory() as directory, ensemble(Path(directory)) as zookeeper, zmq.Context() as context:
        credentials = Path(directory, "zookeeper.auth")
        credentials.touch(0o600)
        credentials.write_text("benchmark:benchmark")
        settings = {"nimbus.state": zookeeper.url(), "nimbus.zookeeper.auth.file": str(credentials)}
        with Cluster(supervisors=0, settings=settings) as cluster:
            supervisors = [Supervisor(context, cluster.daemons.address, f"host-{n}") for n in range(SUPERVISORS)]
            try:
                run(supervisors, 1.5)
                found = {count: measure(cluster, supervisors, count) for count in COUNTS}
            finally:
                for supervisor in supervisors:
                    supervisor.socket.close()
    return {f"with_{count}_{name}": figure for count, figures in found.items() for name, figure in figures.items()}


def compare(rounds: int) -> Result:
    found = [one_round() for _ in range(rounds)]
    return {name: round(median([figures[name] for figures in found]), 1) for name in found[0]}
