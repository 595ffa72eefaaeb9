"""Machines and their supervisors: the real slot controllers with their slot machines, over the simulated process table.

`Host` is what outlives a supervisor: its disk, its worker processes. `Supervisor` is a shell around the real
SupervisorCore, as the daemon is: it carries out the same actions on simulated sockets, files and processes.
"""

from __future__ import annotations

import contextlib
import copy
import hashlib
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import msgspec

from rainband.errors import StoreError, SupervisorReplaced
from rainband.records.checkpoints import CheckpointPart, PassPart
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.records.heartbeats import HeartbeatReply, HeartbeatWanted, SpareReport
from rainband.records.placement import Assignment
from rainband.records.questions import Answer
from rainband.records.requests import Done, Download, Failure, Piece, Response, StateCopied, Upload
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.verification import verified
from rainband.runtime.host.heartbeat_budget import PositionTurns
from rainband.runtime.host.messages import FromWorker, ToWorker
from rainband.runtime.host.positions import MemoryPositions
from rainband.supervisor import core
from rainband.supervisor.core import ReportTimes, SupervisorAction, SupervisorCore
from rainband.supervisor.disk import SupervisorMemory, WorkerRecord
from rainband.supervisor.nimbus_link import patience_s
from rainband.supervisor.slots import slot
from rainband.supervisor.slots.slot import SlotPhase, SlotTimeouts
from rainband.supervisor.slots.slot_controller import SlotController, worker_reports
from rainband.supervisor.slots.worker_liveness import ProcessSample, WorkerLiveness
from simulation.copies import HostDisk, SimCopyService
from simulation.deploys import LOAD_S, HostFiles
from simulation.drains import check_copy_may_go
from simulation.processes import BEAT_S, CONTROL_S, Handle, HostClock, WorkerProcess
from simulation.stateful import SimStateFiles

if TYPE_CHECKING:
    from simulation.world import World

HEARTBEAT_S = 1.0
UNANSWERED_S = 4.0
LOCALIZE_S = 0.05
SEE_END_S = 0.001
HELD = cast(Any, "held")


class Host:
    """A machine. `homes` are topologies whose code is here, each with the assignment its workers read."""

    def __init__(self, world: World, name: str, address: str, ports: tuple[int, ...], offset: float) -> None:
        self.world = world
        self.name = name
        self.address = address
        self.ports = ports
        self.clock = HostClock(world, address, offset)
        self.powered = True
        self.has_deadly_rows = False  # each crash here leaves the record of a row
        self.crashes_at_every_row = False
        self.reopening_error: Exception | None = None  # what `prepare` raises in a process that has run it before
        self.hanging_component = ""  # whose prepare never returns here
        self.bad_until = self.full_until = 0.0
        self.memory = SupervisorMemory(name, "token", ports)
        self.homes: dict[str, Assignment | None] = {}
        self.entered: dict[tuple[str, int], int] = {}  # the last generation by topology and port, synced
        self.positions: dict[str, MemoryPositions] = {}
        self.saved_positions: dict[str, MemoryPositions] = {}
        self.state_files: list[SimStateFiles] = []
        self.sent: dict[str, dict[str, bytes]] = {}  # the files of savepoints, by topology id and digest
        self.files = HostFiles(world, name)
        self.disk = HostDisk(self)
        self.saved_homes: set[str] = set()
        self.saved_memory = msgspec.json.encode(self.memory)
        self.processes: dict[int, WorkerProcess] = {}
        self.supervisor: Supervisor | None = None

    def positions_of(self, topology_id: str) -> MemoryPositions:
        return self.positions.setdefault(topology_id, MemoryPositions())

    def sync(self) -> None:
        """What the system writes to the disk now and then; a power cut loses what came after."""
        self.saved_positions = copy.deepcopy(self.positions)
        self.saved_homes = set(self.homes)

    def start_supervisor(self) -> None:
        if self.powered and self.supervisor is None:
            self.supervisor = Supervisor(self)
            self.supervisor.begin()

    def kill_supervisor(self) -> None:
        if self.supervisor is not None:
            self.supervisor.running = False
            self.supervisor = None
            if self.world.options.edition >= 2:
                self.memory = msgspec.json.decode(self.saved_memory, type=SupervisorMemory)
            self.world.note(f"supervisor {self.name} killed")

    def power_off(self) -> None:
        """Everything on it is gone at once; positions and homes not yet on the disk are lost.

        What a supervisor remembers and assignments are synced when they are written.
        """
        self.powered = False
        self.kill_supervisor()
        for process in list(self.processes.values()):
            process.kill(from_outside=True)
        self.positions = copy.deepcopy(self.saved_positions)
        self.files.lose_databases()
        if self.world.options.edition >= 2:
            self.homes = {name: home for name, home in self.homes.items() if name in self.saved_homes}
        self.world.note(f"host {self.name} off")

    def power_on(self) -> None:
        self.powered = not self.disk.is_gone
        self.start_supervisor()

    def spawn(self, port: int, topology_id: str, start: int) -> WorkerProcess:
        """A process begins. One process per port is all that an operating system allows."""
        if port in self.processes:
            self.world.wrong("A4", f"a second process is started on {self.name}:{port}")
        process = WorkerProcess(self, port, topology_id, self._free_pid(), start)
        self.processes[port] = process
        self.world.after(self.world.options.spawn_s, process.boot)
        self.world.note(f"spawn {self.name}:{port} {topology_id}")
        return process

    def _free_pid(self) -> int:
        """A new one; from the second edition on the lowest that is free, so that it was another's a moment ago."""
        if self.world.options.edition < 2:
            return self.world.next_pid()
        taken = {process.pid for process in self.processes.values()}
        return next(pid for pid in count(100) if pid not in taken)

    def process_gone(self, process: WorkerProcess) -> None:
        if self.processes.get(process.port) is process:
            del self.processes[process.port]
        if self.supervisor is not None:
            self.world.after(SEE_END_S, self.supervisor.see_end, process)


class SimSlotController(SlotController):
    """The real slot controller; ports and processes are those of the simulated host."""

    supervisor: Supervisor

    def hold_port(self, now: float) -> None:
        self.held = HELD if self.port not in self.supervisor.machine.processes else None
        if self.held is None:
            self.feed(slot.PortTaken("a process"), now)

    def _check_port(self) -> slot.SlotEvent:
        free = self.port not in self.supervisor.machine.processes
        self.held = HELD if free else None
        return slot.PortFree() if free else slot.PortTaken("a process")

    def release_port(self) -> None:
        self.held = None

    def _start(self, topology: str) -> slot.SlotEvent:
        machine = self.supervisor.machine
        if machine.homes.get(topology) is None:
            return slot.WorkerStartFailed("its home is not complete")
        orphan = machine.processes.get(self.port)
        if orphan is not None:
            if self.process is not None:
                machine.world.wrong("A4", f"{machine.name}:{self.port} starts a worker while it minds another")
            orphan.kill(from_outside=False, cause="an orphan")
        self.release_port()
        process = machine.spawn(self.port, topology, self._count_start())
        self.process = cast(Any, Handle(process, child=True))
        self._remember(WorkerRecord(topology, process.identity, restarts=self.slot.restarts))
        return slot.WorkerStarted(process.pid)

    def _was_executing(self) -> bool:
        return self.supervisor.machine.has_deadly_rows or self._was_unproven()

    def _was_unproven(self) -> bool:
        return self.supervisor.machine.crashes_at_every_row

    def _end_of_log(self) -> str:
        return ""

    def check_worker(self, now: float) -> None:
        if self.load is not None:
            self.load.is_slow = True
        if self.process is None or self.slot.state is not SlotPhase.RUNNING:
            return
        process = cast(Handle, self.process).process
        if self.liveness is None:
            self.liveness = WorkerLiveness(self.supervisor.worker_timeout_s, now)
        reason = self.liveness.check(ProcessSample(self.beats + process.passes, 0.0, process.stopped), now)
        if reason:
            self.feed(slot.WorkerStalled(process.pid, reason), now)

    def collect_stacks(self, now: float) -> None:
        """Nobody asks for stacks here."""


class SimDisk:
    """The part of a supervisor's disk that slot controllers look at."""

    def __init__(self, memory: SupervisorMemory) -> None:
        self.memory = memory
        self.topologies = Path("/nowhere")

    def home(self, topology_id: str) -> Path:
        return self.topologies / topology_id


class Supervisor:
    """One run of a supervisor process on `machine`."""

    def __init__(self, machine: Host) -> None:
        world = machine.world
        options = world.options
        self.machine = machine
        self.world = world
        self.host = machine.address
        self.running = True
        self.stopped = False
        self.incarnation = world.draw_id()
        self.disk: Any = SimDisk(machine.memory)
        self.limits = SlotTimeouts(10.0, 2.0, 20.0, 2.0, 4.0, 1.0)
        self.worker_timeout_s = 8.0
        self.lease_s = options.lease_s
        self.beat_s = BEAT_S
        self.environment: dict[str, str] = {}
        self.keys_file = Path("cluster.key")
        self.secrets = None
        self.spares_ready_at: dict[str, float] = {}
        self.controllers = {port: SimSlotController(port, cast(Any, self)) for port in machine.ports}
        self.core = SupervisorCore(
            machine.memory,
            self.controllers,
            ReportTimes(HEARTBEAT_S, self.lease_s, patience_s(self.lease_s)),
            self.clock_now(),
        )
        self.turns: PositionTurns[tuple[int, int]] = PositionTurns()
        self.copies = SimCopyService(self) if options.copies else None
        self.localizing: set[str] = set()
        self.load_results: dict[str, LoadResult | None] = {}
        self.heard: list[tuple[int, FromWorker]] = []
        self.ended: list[WorkerProcess] = []
        self.replies: list[tuple[int, Response | None]] = []
        self.call = 0
        self.passes = 0
        self.token = 0
        self.next_at = float("inf")

    def clock_now(self) -> float:
        return self.machine.clock.now()

    # SupervisorServices, as slot controllers see it

    def localize(self, topology_id: str) -> None:
        if topology_id not in self.localizing:
            self.localizing.add(topology_id)
            if topology_id in self.machine.homes:
                self.world.after(LOCALIZE_S, self._localized, topology_id, "")
                return
            name = topology_id.partition("-")[0]
            wanted = self.world.bundle_of(name)

            def answered(reply: Response | None) -> None:
                whole = isinstance(reply, Piece) and reply.data == wanted
                self.world.after(LOCALIZE_S, self._localized, topology_id, "" if whole else f"no bundle: {reply}")

            request = Download(self.world.loads[name].plan.bundle, 0, len(wanted))
            self.world.ask(self.machine.name, request, answered, UNANSWERED_S, self)

    def assignment(self, topology_id: str) -> Assignment | None:
        return self.disk.memory.assignments.get(topology_id)  # type: ignore[no-any-return]

    def send(self, port: int, message: ToWorker) -> bool:
        process = self.machine.processes.get(port)
        if process is None:
            return False
        process.tell(message)
        return True

    def announce_death(self, port: int, topology_id: str, incarnation: int) -> None:
        self._do(self.core.worker_died(port, topology_id, incarnation, self.clock_now()))
        self._send_death_notices()

    def report_missed_deaths(self, port: int, topology_id: str) -> None:
        self._do(self.core.worker_greeted(port, topology_id, self.clock_now()))

    def collect_answer(self, port: int, answer: Answer) -> None:
        """Nobody asks anything here."""

    def pass_part(self, topology_id: str, port: int, part: CheckpointPart) -> None:
        if self.copies is not None:
            self.copies.relay.take_short_part(topology_id, port, part, self.clock_now())
            return
        request = PassPart(self.machine.name, self.incarnation, topology_id, port, part)
        self.world.tell(self.machine.name, request)

    def remember(self) -> None:
        """Write the memory down, synced."""
        self.machine.saved_memory = msgspec.json.encode(self.disk.memory)

    def wall(self) -> float:
        return self.machine.clock.wall()

    # Life

    def begin(self) -> None:
        memory = self.disk.memory
        now = self.clock_now()
        records = dict(memory.workers)
        memory.workers.clear()
        for port, process in sorted(self.machine.processes.items()):
            record = records.get(port)
            if record is None or record.identity != process.identity:
                record = WorkerRecord(process.topology_id, process.identity)
            self.controllers[port].adopt(cast(Any, Handle(process, child=False)), record, now)
        for controller in self.controllers.values():
            if controller.process is None:
                controller.hold_port(now)
        self._do(self.core.begin())
        self.wake()

    def wake(self, at: float = 0.0) -> None:
        at = max(at, self.world.time)
        if self.running and at < self.next_at:
            self.next_at = at
            self.token += 1
            self.world.at(at, self._due, self.token)

    def _due(self, token: int) -> None:
        if token == self.token and self.running:
            self.next_at = float("inf")
            if not self.stopped:
                self._pass()

    def set_stopped(self, stopped: bool) -> None:
        self.stopped = stopped
        if not stopped:
            self.wake()

    def told(self, port: int, message: FromWorker) -> None:
        self.heard.append((port, message))
        self.wake(self.world.time + CONTROL_S)

    def see_end(self, process: WorkerProcess) -> None:
        self.ended.append(process)
        self.wake()

    def pushed(self, progress: HeartbeatWanted) -> None:
        self._do(self.core.pushed(progress, self.clock_now()))
        self.wake()

    def _pass(self) -> None:
        self.passes += 1
        now = self.clock_now()
        heard, self.heard = self.heard, []
        for port, message in heard:
            self.controllers[port].receive(message, now)
        ended, self.ended = self.ended, []
        for process in ended:
            controller = self.controllers[process.port]
            if controller.process is not None and cast(Handle, controller.process).process is process:
                controller.process_ended(now)
        replies, self.replies = self.replies, []
        for call, reply in replies:
            if call == self.call:
                if isinstance(reply, HeartbeatReply):
                    self._do(self.core.answered(reply, now))
                    if self.copies is not None and not self.core.trouble:
                        self.copies.follow(reply)
                else:
                    replaced = isinstance(reply, Failure) and reply.code == SupervisorReplaced.code
                    self._do(self.core.unanswered(f"no answer: {reply}", replaced, now))
        for controller in self.controllers.values():
            controller.tick(now)
        self._send_death_notices()
        if self.core.look_due(now):
            self._look(now)
        if self.copies is not None:
            self.copies.advance(now)
        self._report(now)
        next_at = self.core.next_at(now)
        if self.copies is not None:
            self.copies.advance(now)
            next_at = min(next_at, self.copies.relay.copier.due_at)
        self.wake(max(next_at, now + 0.001) - self.machine.clock.offset)

    def _do(self, actions: list[SupervisorAction]) -> None:
        for action in actions:
            match action:
                case core.WantTopology(port=port, topology=topology):
                    self.controllers[port].feed(slot.TopologyWanted(topology), self.clock_now())
                case core.SendToWorker(port=port, message=message):
                    self.send(port, message)
                case core.ForgetReported():
                    for controller in self.controllers.values():
                        controller.report_delivered()
                case core.OfferBundle(digest=digest):
                    self._give(digest)
                case core.UploadState(topology_id=topology_id, names=names) if self.world.options.edition >= 6:
                    self._upload_state(topology_id, names)
                case core.WantLoadChecks(checks=checks):
                    for check in checks:
                        if check.token not in self.load_results:
                            self.world.after(self.world.rpc.choice(LOAD_S), self._load, check)
                    self.load_results = {check.token: self.load_results.get(check.token) for check in checks}
                case core.SaveMemory():
                    self.remember()
                case core.SaveAssignment(assignment=assignment):
                    self._save_assignment(assignment)
                case core.RemoveAssignment(topology_id=topology_id):
                    if topology_id in self.machine.homes:
                        self.machine.homes[topology_id] = None

    def _load(self, check: CheckLoad) -> None:
        if self.running and check.token in self.load_results:
            self.load_results[check.token] = self.machine.files.load(check)
            self.core.heartbeat_at = self.clock_now()
            self.wake()

    def _save_assignment(self, assignment: Assignment) -> None:
        saved = self.machine.homes.get(assignment.topology_id)
        if saved is not None and (assignment.epoch, assignment.version) < (saved.epoch, saved.version):
            self.world.wrong("A1", f"{self.machine.name} goes back to version {assignment.version}")
        if assignment.topology_id in self.machine.homes:
            self.machine.homes[assignment.topology_id] = assignment

    def _look(self, now: float) -> None:
        for controller in self.controllers.values():
            controller.check_worker(now)
        needed = self.core.needed(self.machine.sent) | self.core.unclaimed(self.machine.homes)
        if self.copies is not None:
            needed |= self.core.still_held(self.copies.files.list_runs())
        for topology_id in [name for name in self.machine.homes if name not in needed]:
            del self.machine.homes[topology_id]
            self.machine.files.remove_home(topology_id)
            if self.machine.sent.pop(topology_id, None):
                check_copy_may_go(self.world, self.machine.name, topology_id)

    def _localized(self, topology_id: str, reason: str) -> None:
        """The code is here; or it is not, for `reason`."""
        if not self.running:
            return
        self.localizing.discard(topology_id)
        assignment = self.assignment(topology_id)
        if not reason and assignment is not None:
            self.machine.homes[topology_id] = assignment
        event = slot.LocalizeFailed(topology_id, reason) if reason else slot.Localized(topology_id)
        now = self.clock_now()
        for controller in self.controllers.values():
            controller.feed(event, now)
        self.wake()

    # Nimbus

    def _report(self, now: float) -> None:
        controllers = self.controllers.values()
        news = any(controller.changed for controller in controllers)
        if not self.core.heartbeat_due(now, news or (self.copies is not None and self.copies.relay.has_news)):
            return
        self.core.asked(now)
        self.call += 1
        call = self.call

        def answered(reply: Response | None) -> None:
            if self.running:
                self.replies.append((call, reply))
                self.wake()

        beat = self.core.heartbeat(self.host, self.incarnation, worker_reports(controllers, self.turns))
        processes = [one for controller in controllers for one in controller.process_reports(now)]
        beat = msgspec.structs.replace(beat, processes=tuple(processes))
        if self.world.options.edition >= 7:
            results = {token: result for token, result in self.load_results.items() if result is not None}
            beat = msgspec.structs.replace(beat, load_results=results, spares=self._report_spares(now))
        if self.copies is not None:
            beat = self.copies.complete(beat, now)
        self.world.ask(self.machine.name, beat, answered, UNANSWERED_S, self)

    def _report_spares(self, now: float) -> dict[str, SpareReport]:
        """Spares only take time to load. Workers start as usual."""
        self.spares_ready_at = {
            order.token: self.spares_ready_at.get(order.token) or now + self.world.rpc.choice(LOAD_S)
            for order in self.core.spare_orders
            if order.plan or order.token in self.spares_ready_at
        }
        return {token: SpareReport(is_loading=now < at) for token, at in self.spares_ready_at.items()}

    def _give(self, digest: str) -> None:
        """Send Nimbus a bundle, or a file of a savepoint, that it has lost."""
        for sent in self.machine.sent.values():
            if digest in sent:
                self._tell(Upload(digest, 0, sent[digest], True))
                return
        for topology_id in self.machine.homes:
            data = self.world.bundle_of(topology_id.partition("-")[0])
            if hashlib.sha256(data).hexdigest() == digest:
                self._tell(Upload(digest, 0, data, True))
                return

    def _upload_state(self, topology_id: str, names: tuple[str, ...]) -> None:
        world = self.world
        files = world.submitted_topologies[topology_id].oracle.files

        def read(name: str) -> bytes:
            if self.copies is not None:
                return self.machine.disk.read(topology_id, name)
            if name not in files:
                raise DamagedFile(f"{name} is gone")
            return world.damaged_files.get((topology_id, name), files[name])

        with contextlib.suppress(StoreError):  # a damaged copy, for which Nimbus asks again
            for pieces in verified(names, read):
                for name, data in pieces.items():
                    if data is None:
                        self._tell(StateCopied(topology_id, {}, damaged=(name,)))
                    else:
                        self._upload_file(topology_id, name, data)

    def _upload_file(self, topology_id: str, name: str, data: bytes) -> None:
        world, digest = self.world, hashlib.sha256(data).hexdigest()
        if (topology_id, name) in world.damaged_files:
            world.wrong("A14", f"the damaged file {name} is sent to Nimbus")

        def uploaded(reply: Response | None) -> None:
            if isinstance(reply, Done):
                world.uploaded[digest] = self.machine.sent.setdefault(topology_id, {})[digest] = data
                self._tell(StateCopied(topology_id, {name: digest}))

        world.ask(self.machine.name, Upload(digest, 0, data, True), uploaded, UNANSWERED_S, self)

    def _tell(self, request: StateCopied | Upload) -> None:
        self.world.ask(self.machine.name, request, lambda reply: None, UNANSWERED_S, self)

    def _send_death_notices(self) -> None:
        now = self.clock_now()
        send = self.world.wires.send
        mine = f"{self.host}:0"
        notices = self.core.pending_notices(now)
        self.core.delivered([word for word in notices if send(mine, word.recipient, word.frame(self.incarnation, now))])
