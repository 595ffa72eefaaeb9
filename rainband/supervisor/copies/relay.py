"""Puts the copier between the workers of a supervisor and its messages to Nimbus. It has no thread or socket."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from rainband.records.checkpoints import CheckpointPart
from rainband.records.heartbeats import HeartbeatReply, SupervisorHeartbeat, WorkerHeartbeat
from rainband.supervisor.copies.copier import Copier, Passed
from rainband.supervisor.copies.keeper import CopyKeeper, Release
from rainband.supervisor.copies.sending import OwnFiles


class PartRelay:
    """Holds parts back until `copier` lets them pass. `send_short` sends one to Nimbus without a heartbeat.

    `has_news` is set when a part has passed that the next heartbeat must carry.
    """

    def __init__(
        self, supervisor: str, files: OwnFiles, keeper: CopyKeeper, send_short: Callable[[Passed], None]
    ) -> None:
        self.copier = Copier(supervisor, files.list_names)
        self.has_news = False
        self._supervisor = supervisor
        self._files = files
        self._keeper = keeper
        self._send_short = send_short
        self._short_ports: set[int] = set()  # those whose waiting part has come without a heartbeat
        self._reported_writes = 0

    def take_short_part(self, topology_id: str, port: int, part: CheckpointPart, now: float) -> None:
        """Take a part that a worker has sent without a heartbeat."""
        if not part.can_fetch:
            self._send_short(Passed(topology_id, port, part))
            return
        self._short_ports.add(port)
        self.copier.offer(topology_id, port, part, now)
        self.pass_parts(now)

    def pass_parts(self, now: float) -> None:
        for passed in self.copier.pass_parts(now):
            if passed.port in self._short_ports:
                self._short_ports.remove(passed.port)
                self._send_short(passed)
            else:
                self.has_news = True

    def complete(self, beat: SupervisorHeartbeat, now: float) -> SupervisorHeartbeat:
        """Return the heartbeat with only the parts that have passed, and with what Nimbus must know of the copies."""
        for worker in beat.workers:
            if worker.part is not None and worker.part.can_fetch:
                self.copier.offer(worker.topology_id, worker.port, worker.part, now)
        self.pass_parts(now)
        self.has_news = False
        self._reported_writes = self._keeper.writes
        own_folders = [(topology_id, self._supervisor) for topology_id in self._files.list_runs()]
        return replace(
            beat,
            workers=tuple(map(self._with_passed_part, beat.workers)),
            partner=self.copier.partner,
            copy_trouble=self.copier.trouble,
            folders=(*own_folders, *self._keeper.list_folders()),
        )

    def _with_passed_part(self, worker: WorkerHeartbeat) -> WorkerHeartbeat:
        if worker.part is None or not worker.part.can_fetch:
            return worker
        return replace(worker, part=self.copier.find_passed(worker.topology_id, worker.port))

    def follow(self, reply: HeartbeatReply) -> Release | None:
        """Process the answer to the last heartbeat. Returns the copies that the keeper may delete."""
        self.copier.follow(reply)
        copies = [folder for folder in reply.unneeded or () if folder[1] != self._supervisor]
        return Release(reply.cluster_id, copies, self._reported_writes) if copies else None
