"""Supervisors and workers that send Nimbus heartbeats and checkpoint parts, but process no rows."""

from __future__ import annotations

import platform
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from ipaddress import IPv4Address
from math import inf

import msgspec
import zmq

from benchmarks.results import WrongCount
from rainband.messaging.keys import cluster_keys
from rainband.messaging.zeromq.sockets import endpoint, split_address
from rainband.records.checkpoints import FORMAT, CheckpointPart, PassPart
from rainband.records.heartbeats import (
    HeartbeatReply,
    HeartbeatWanted,
    SupervisorHeartbeat,
    TaskCount,
    WorkerHeartbeat,
    WorkerState,
)
from rainband.records.placement import Assignment, Slot
from rainband.records.requests import Request, Response

NUMBER = struct.Struct("<Q")
FILES = 16
INTERVAL_S = 1.0  # of heartbeats, and of checkpoints at the usual pace
PATIENCE_S = 4.0  # for the reply to a heartbeat

decode_response = msgspec.msgpack.Decoder(Response).decode


@contextmanager
def listening_ports(count: int) -> Iterator[tuple[int, ...]]:
    """Ports that all hosts share. Like those of real workers, they accept the connections of Nimbus."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.socket()) for _ in range(count)]
        for listener in listeners:  # on every loopback address, because each host has its own
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
            listener.bind(("", 0))
            listener.listen()
        yield tuple([listener.getsockname()[1] for listener in listeners])


class Worker:
    """It starts its next checkpoint as soon as the pace allows."""

    def __init__(self, assignment: Assignment, slot: Slot) -> None:
        self.assignment = assignment
        self.port = slot.port
        executors = [placement.executor for placement in assignment.on(slot)]
        self.tasks = {task: one.component for one in executors for task in range(one.first, one.last + 1)}
        self.part: CheckpointPart | None = None
        self.number = assignment.checkpoint.number if assignment.checkpoint is not None else 0
        self.began_at = self.due_at = self.pace_s = 0.0
        self.covered_at = 0.0  # when its last confirmed checkpoint began

    def write_part(self, offered_s: float, now: float) -> CheckpointPart:
        self.number, self.began_at, self.due_at = self.number + 1, now, inf
        folder = f"/var/lib/rainband/supervisor/topologies/{self.assignment.topology_id}/state"
        files = tuple([f"{folder}/host-{self.port}-0-{self.number - age}" for age in range(FILES)])
        generation = self.assignment.generation
        self.part = CheckpointPart(self.number, generation, tuple(self.tasks), files, format=FORMAT, pace_s=offered_s)
        return self.part

    def heartbeat(self, now: float) -> WorkerHeartbeat:
        topology_id, version = self.assignment.topology_id, self.assignment.version
        tasks = tuple([TaskCount(task, name, executed=self.number) for task, name in self.tasks.items()])
        return WorkerHeartbeat(
            topology_id, self.port, 1, 1, version, WorkerState.RUNNING, now, tasks=tasks, part=self.part
        )


class Supervisor:
    """Its workers offer the pace `offered_s`. `waits_s` has the time from each part to its confirmation."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        address: str,
        name: str,
        ports: tuple[int, ...],
        offered_s: float = 0.0,
    ) -> None:
        self.name = name
        self.host = str(IPv4Address("127.1.0.1") + int(name.rpartition("-")[2]))
        self.ports = ports
        self.offered_s = offered_s
        self.socket = context.socket(zmq.DEALER)
        self.socket.linger = 0
        cluster_keys().introduce(self.socket)
        self.socket.connect(endpoint(*split_address(address)))
        self.workers: dict[int, Worker] = {}  # by port
        self.beat_at = self.waits_until = 0.0
        self.replies = 0
        self.first_part_at = 0.0  # its workers take no checkpoint before
        self.waits_s: list[float] = []

    def step(self, now: float) -> float:
        """Returns when there is more to do."""
        while self.socket.poll(0):
            self._receive(*self.socket.recv_multipart(), now)
        workers = self.workers.values()
        for worker in workers:
            if now >= max(worker.due_at, self.first_part_at):
                part = worker.write_part(self.offered_s, now)
                self._send(PassPart(self.name, 1, worker.assignment.topology_id, worker.port, part))
        if now >= max(self.beat_at, self.waits_until):
            self.beat_at, self.waits_until = now + INTERVAL_S, now + PATIENCE_S
            beats = tuple([worker.heartbeat(now) for worker in workers])
            known = {one.assignment.topology_id: (one.assignment.epoch, one.assignment.version) for one in workers}
            python = platform.python_version()
            self._send(SupervisorHeartbeat(self.name, self.host, 1, self.ports, beats, known, python))
        part_at = min([worker.due_at for worker in workers], default=inf)
        return min(max(self.beat_at, self.waits_until), max(part_at, self.first_part_at))

    def _send(self, request: Request) -> None:
        self.socket.send_multipart([NUMBER.pack(1), msgspec.msgpack.encode(request)])

    def _receive(self, number: bytes, payload: bytes, now: float) -> None:
        if number == NUMBER.pack(0):
            push = msgspec.msgpack.decode(payload, type=HeartbeatWanted)
            if push.checkpoint is None:
                self.beat_at = now
            else:
                self._confirm(push.topology_id, push.checkpoint.number, push.checkpoint.pace_s, now)
            return
        reply = decode_response(payload)
        if not isinstance(reply, HeartbeatReply):
            raise WrongCount(f"Nimbus answered {reply}")
        self.replies, self.waits_until = self.replies + 1, 0.0
        self.workers = {port: one for port, one in self.workers.items() if one.assignment.topology_id in reply.wanted}
        for assignment in reply.assignments:
            self._apply(assignment)
        for topology_id, complete in reply.checkpoints.items():
            self._confirm(topology_id, complete, reply.paces.get(topology_id, 0.0), now)

    def _apply(self, assignment: Assignment) -> None:
        for slot in assignment.slots():
            if slot.supervisor == self.name:
                worker = self.workers.get(slot.port)
                if worker is None or worker.assignment.generation != assignment.generation:
                    worker = self.workers[slot.port] = Worker(assignment, slot)
                worker.assignment = assignment

    def _confirm(self, topology_id: str, number: int, pace_s: float, now: float) -> None:
        for worker in self.workers.values():
            if (worker.assignment.topology_id, worker.number, worker.due_at) == (topology_id, number, inf):
                worker.pace_s = pace_s or INTERVAL_S
                worker.covered_at, worker.due_at = worker.began_at, worker.began_at + min(INTERVAL_S, worker.pace_s)
                self.waits_s.append(now - worker.began_at)


def run(supervisors: list[Supervisor], seconds: float) -> list[float]:
    """The waits of all parts that are confirmed in that time."""
    poller, until = zmq.Poller(), time.monotonic() + seconds
    due_at = dict.fromkeys(supervisors, 0.0)
    for supervisor in supervisors:
        supervisor.waits_s = []
        poller.register(supervisor.socket, zmq.POLLIN)
    while (now := time.monotonic()) < until:
        readable = dict(poller.poll(max(0, round(1000 * (min(until, *due_at.values()) - now)) + 1)))
        now = time.monotonic()
        for supervisor in supervisors:
            if now >= due_at[supervisor] or supervisor.socket in readable:
                due_at[supervisor] = supervisor.step(now)
    return [wait_s for supervisor in supervisors for wait_s in supervisor.waits_s]
