"""Connects the state machine of one slot with its process, its port, and the last report of its worker.

`feed` steps the state machine and carries out its actions. Everything here runs on the daemon's thread.
"""

from __future__ import annotations

import contextlib
import logging
import math
import signal
import socket
import threading
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Protocol

import msgspec

from rainband.core.logs.lines import Origin, as_text, topology_in
from rainband.errors import Refused
from rainband.records import heartbeats
from rainband.records.checkpoints import CheckpointPart
from rainband.records.heartbeats import CLEANUP_CUT_OFF, ErrorRecord, SlotProcess, WorkerHeartbeat, WorkerState
from rainband.records.placement import Assignment, Slot
from rainband.records.probes import AskProbe, LoopBlocked
from rainband.records.questions import Answer, AskStacks, Question, StacksText
from rainband.runtime.health.error_causes import thinned
from rainband.runtime.health.memory import describe_largest_state
from rainband.runtime.host.directories import forget_executing, read_plan, stacks_path, was_executing, was_unproven
from rainband.runtime.host.exit_codes import NEVER_RAN_CODE, NEW_PROCESS_CODE
from rainband.runtime.host.heartbeat_budget import ERRORS_BYTES_MAX, PositionTurns, first_errors, share_positions
from rainband.runtime.host.loop_progress import LoopProgress
from rainband.runtime.host.messages import (
    Assign,
    FromWorker,
    HeartbeatMessage,
    Hello,
    Loading,
    PartWritten,
    StillRestoring,
    Stop,
    ToWorker,
)
from rainband.supervisor import processes
from rainband.supervisor.code import environments
from rainband.supervisor.code.localizer import localized
from rainband.supervisor.disk import SupervisorDisk, WorkerRecord
from rainband.supervisor.processes import ProcessExit, WatchedProcess
from rainband.supervisor.resources.host_shares import HostShares
from rainband.supervisor.resources.memory_limit import MemoryLimit
from rainband.supervisor.resources.oom_kills import KILLED_FOR_MEMORY, OomKills
from rainband.supervisor.slots import ports, slot
from rainband.supervisor.slots.slot import SlotPhase, SlotState, SlotTimeouts
from rainband.supervisor.slots.spares import Spares
from rainband.supervisor.slots.worker_liveness import WorkerLiveness

logger = logging.getLogger("rainband.supervisor")

ERRORS_KEPT_MAX = 100
END_OF_LOG_BYTES = 4000
CRASHED_CODES = (1, NEVER_RAN_CODE)
BLOCKED_S = 1.0  # without a pass of its loop: a worker that is only idle makes many
SLOW_LOAD_S = 1.0  # after this, Nimbus is told what a worker is loading
LAST_BEAT_S = 1.0  # how long a crashed worker's own report of its error may take to arrive
STACKS_ASK_S = 0.5
STACKS_DUMP_S = 0.3
STACKS_DUMP_MAX_S = 3.0  # on a busy machine the signal may wait for a processor
STACKS_CHARS_MAX = 8000
IDLE_BEATS_TOLD = 4  # idle heartbeats in a row to forward at once, because Nimbus needs several to be sure
OVER_MEMORY_S = 300.0  # for how long Nimbus is told that a worker was restarted for its memory
CUT_OFF_S = 300.0  # for how long Nimbus is told that a cleanup was cut off
ORPHAN_LOOKS = 40
ORPHAN_LOOK_S = 0.05
SYSTEM = "__system"


class SupervisorServices(Protocol):
    """The services of the supervisor for a slot controller."""

    disk: SupervisorDisk
    host: str
    limits: SlotTimeouts
    worker_timeout_s: float
    lease_s: float
    beat_s: float
    shares: HostShares
    spares: Spares
    keys_file: Path
    secrets: Path | None
    log_format: str
    memory_mb: int | None

    def localize(self, topology_id: str) -> None: ...

    def assignment(self, topology_id: str) -> Assignment | None: ...

    def send(self, port: int, message: ToWorker) -> bool: ...

    def announce_death(self, port: int, topology_id: str, incarnation: int) -> None: ...

    def report_missed_deaths(self, port: int, topology_id: str) -> None:
        """Tell a worker that says hello about earlier deaths."""

    def collect_answer(self, port: int, answer: Answer) -> None: ...

    def pass_part(self, topology_id: str, port: int, part: CheckpointPart) -> None:
        """Send Nimbus a part of a checkpoint at once, without a heartbeat."""

    def remember(self) -> None: ...

    def wall(self) -> float:
        """Wall time in seconds, for people to read."""


@dataclass(slots=True)
class StacksWanted:
    """Stacks were requested at `at`. `dumped`: the worker did not answer, so a signal made its process write them.

    `tokens` are those of the questions to answer with them. `standstill`: they are for the error record of `task`,
    whose call does not return.
    """

    at: float
    dumped: bool = False
    tokens: set[str] = field(default_factory=set)
    standstill: str = ""
    task: int = 0


@dataclass(frozen=True, slots=True)
class OverMemory:
    """A worker of `topology` was killed `at` this time, because it had exceeded its memory."""

    topology: str
    reason: str
    at: float
    largest_state: str = ""


@dataclass(slots=True)
class Load:
    """A worker has been loading its tasks `since` this time. The current call, of `component`, times out at `due`."""

    since: float
    component: str = ""
    due: float = math.inf
    is_slow: bool = False


class SlotController:
    """One slot. `changed` is set when Nimbus should get a heartbeat at once."""

    def __init__(self, port: int, supervisor: SupervisorServices) -> None:
        self.port = port
        self.supervisor = supervisor
        self.slot = SlotState(port)
        self.process: WatchedProcess | None = None
        self.held: socket.socket | None = None  # reserves the port while no worker uses it
        self.beat: WorkerHeartbeat | None = None
        self.errors: list[ErrorRecord] = []
        self.errors_sent: list[ErrorRecord] = []  # in the last report, until Nimbus has received it
        self.unexplained: dict[int, tuple[float, ErrorRecord]] = {}  # ends by pid, which the worker may explain yet
        self.errors_run = ""  # the topology id to which those three belong
        self.liveness: WorkerLiveness | None = None
        self.oom_kills: OomKills | None = None
        self.memory_limit: MemoryLimit | None = None
        self.over_memory: OverMemory | None = None
        self.progress: LoopProgress | None = None
        self.cut_off: tuple[float, SlotProcess] | None = None  # with its time
        self.stacks: StacksWanted | None = None
        self.blocked_by = 0  # the task whose call keeps the worker's loop from its next pass
        self.load: Load | None = None
        self.follows_planned_exit = False
        self.beats = 0
        self.idle_beats = 0
        self.changed = False

    # The machine

    def feed(self, event: slot.SlotEvent, now: float) -> None:
        """Step the state machine, and carry out its actions."""
        before = self.slot.state
        if isinstance(event, slot.LocalizeFailed) and event.topology == self.slot.wanted:
            self._record_fetch_failure(event.reason)
        self.slot, actions = slot.step(self.slot, event, now, self.supervisor.limits)
        self._follow_run()
        for action in actions:
            self._perform(action, now)
        if self.slot.state is not before:
            self.changed = True
            logger.debug("slot %d: %s -> %s", self.port, before, self.slot.state)
        # Reserve the port at once, before another process gets it by chance.
        if self.slot.state is SlotPhase.EMPTY and self.held is None:
            self.hold_port(now)

    def _follow_run(self) -> None:
        """Drop the errors of a run that has left this slot, because Nimbus would charge them to the next one."""
        run = self.slot.topology or self.slot.wanted
        if not run or run == self.errors_run:
            return
        if self.errors_run:
            self.errors = []
            self.errors_sent = []
            self.unexplained.clear()
        self.errors_run = run

    def _record_fetch_failure(self, reason: str) -> None:
        """No worker can report this. Otherwise only the log of the supervisor would say why none starts."""
        text = f"the supervisor cannot fetch its code or state: {reason}"
        record = ErrorRecord(SYSTEM, 0, self.supervisor.host, self.port, self.supervisor.wall(), text, "")
        self.errors = thinned([*self.errors, record], ERRORS_KEPT_MAX - len(self.errors_sent))

    def tick(self, now: float) -> None:
        """Do whatever is due by now."""
        if (load := self.load) is not None and now >= load.due:
            self.load = None
            limit = f"{self.supervisor.limits.start_timeout_s:g} s (supervisor.worker.start.timeout.secs)"
            reason = f"'{load.component}' did not load within {limit}"
            self.feed(slot.WorkerStalled(self.slot.pid, reason, loading=load.component), now)
        if now >= self.slot.due:
            self.feed(slot.Tick(), now)
        self.collect_stacks(now)

    def _perform(self, action: slot.SlotAction, now: float) -> None:
        match action:
            case slot.LogLine(text=text):
                origin = Origin(topology_in(self.slot.topology or self.slot.wanted or ""))
                logger.info("slot %d: %s", self.port, text, extra={"origin": origin})
            case slot.Localize(topology=topology):
                self.supervisor.localize(topology)
            case slot.StartWorker(topology=topology):
                # The result of the start is the next event, and may lead to further actions.
                self.feed(self._start(topology), now)
            case slot.AskWorkerToStop():
                self._ask_stop()
            case slot.TerminateWorker():
                if self.process is not None:
                    self.process.send_signal(signal.SIGTERM)
            case slot.KillWorker():
                if self.process is not None:
                    self.process.kill()
            case slot.CheckPort():
                self.feed(self._check_port(), now)
            case slot.AnnounceDeath(topology=topology):
                # The record survives a restart of this supervisor, so the death of an adopted worker is announced, too.
                record = self.supervisor.disk.memory.workers.get(self.port)
                if record is not None and record.incarnation:
                    self.supervisor.announce_death(self.port, topology, record.incarnation)

    def _ask_stop(self) -> None:
        """Ask the worker to finish its pending work, or to stop at once if its topology was killed."""
        killed = self.slot.topology is None or self.supervisor.assignment(self.slot.topology) is None
        self.supervisor.send(self.port, Stop(drain=not killed))

    # The port

    def hold_port(self, now: float) -> None:
        """Reserve the port of an empty slot, or find out that another process has it."""
        self.held = ports.hold_port(self.supervisor.host, self.port)
        if self.held is None:
            self.feed(slot.PortTaken(ports.describe_holder(self.port)), now)

    def _check_port(self) -> slot.SlotEvent:
        self.held = self.held or ports.hold_port(self.supervisor.host, self.port)
        return slot.PortFree() if self.held is not None else slot.PortTaken(ports.describe_holder(self.port))

    def release_port(self) -> None:
        if self.held is not None:
            self.held.close()
            self.held = None

    def _clear_port(self) -> bool:
        """Whether the port is free for a worker. Kills a worker of ours that was left behind there."""
        if self.held is None:
            self.held = ports.hold_port(self.supervisor.host, self.port)
        if self.held is None:
            for found in processes.found_workers(self.supervisor.disk.topologies):
                orphan = processes.adopt_process(found.identity) if found.port == self.port else None
                # A supervisor that was killed may have started a worker without recording it.
                if orphan is not None:
                    logger.warning("slot %d: killing orphaned worker %d", self.port, orphan.pid)
                    orphan.kill()
                    orphan.close()
            self.held = self._hold_soon()
        free = self.held is not None
        # The worker itself must listen there.
        self.release_port()
        return free

    def _hold_soon(self) -> socket.socket | None:
        """The port, as soon as our killed worker has released it."""
        for _ in range(ORPHAN_LOOKS):
            left = any(found.port == self.port for found in processes.found_workers(self.supervisor.disk.topologies))
            held = ports.hold_port(self.supervisor.host, self.port)
            if held is not None or not left:
                return held
            threading.Event().wait(ORPHAN_LOOK_S)
        return None

    # The process

    def _start(self, topology: str) -> slot.SlotEvent:
        disk = self.supervisor.disk
        home, log = disk.home(topology), disk.log(topology, self.port)
        if not localized(disk.topologies, topology):
            return slot.WorkerStartFailed(f"{home} is not complete")
        try:
            if not self._clear_port():
                return slot.PortTaken(ports.describe_holder(self.port))
        except OSError as error:
            return slot.WorkerStartFailed(f"{error.strerror or error} ({error.filename or home})")
        name = Slot(disk.memory.supervisor, self.port)
        supervisor = self.supervisor
        command = processes.worker_command(
            home, name, log, self._count_start(), supervisor.lease_s, supervisor.beat_s, supervisor.keys_file,
            supervisor.secrets, supervisor.log_format,
        )  # fmt: skip
        try:
            command, variables = environments.inside(home, command, supervisor.shares.environment(topology, self.port))
            spare = supervisor.spares.take(topology, self.port, command)
            self.process = spare or processes.start_process(command, cwd=home, log=log, env=variables)
        except OSError as error:
            return slot.WorkerStartFailed(f"{error.strerror or error} ({error.filename or command[0]})")
        # Read the kernel's counter now, to see later whether it has changed.
        self.oom_kills = OomKills(self.process.pid)
        devices = supervisor.shares.allocation.get(self.port, ())
        self._remember(WorkerRecord(topology, self.process.identity, restarts=self.slot.restarts, devices=devices))
        source = " from a spare" if spare else ""
        logger.info("slot %d: started worker %d of %s%s", self.port, self.process.pid, topology, source)
        return slot.WorkerStarted(self.process.pid)

    def restart(self, reason: str, now: float) -> None:
        """Let the worker finish its pending work, and then start another."""
        if self.slot.state in (SlotPhase.STARTING, SlotPhase.RUNNING):
            logger.info("slot %d: restarting worker %d, because %s", self.port, self.slot.pid, reason)
            topology = self.slot.wanted
            self.feed(slot.TopologyWanted(None), now)
            self.feed(slot.TopologyWanted(topology), now)

    def _count_start(self) -> int:
        """The number of the next worker. Save it before the start, so that no later worker gets it again."""
        self.supervisor.disk.memory.starts += 1
        self.supervisor.remember()
        return self.supervisor.disk.memory.starts

    def adopt(self, process: WatchedProcess, record: WorkerRecord, now: float) -> None:
        """Take over a worker that an earlier supervisor started."""
        self.process = process
        self.oom_kills = OomKills(process.pid)
        self._remember(record)
        self.feed(slot.WorkerAdopted(record.topology, process.pid), now)

    def record_container_restart(self, record: WorkerRecord) -> None:
        """Report a worker that was killed together with the previous supervisor. Nobody else has seen it end."""
        text = (
            f"worker {record.identity.pid} ended: its container was killed and restarted. If it exceeded its memory "
            f"limit, `kubectl describe pod {self.supervisor.disk.memory.supervisor}` shows OOMKilled"
        )
        logger.warning("slot %d: %s", self.port, text, extra={"origin": Origin(topology_in(record.topology))})
        where = SYSTEM, 0, self.supervisor.host, self.port
        self.errors.append(ErrorRecord(*where, self.supervisor.wall(), text, is_fatal=True))
        self.errors_run = record.topology

    def _remember(self, record: WorkerRecord | None) -> None:
        if record is None:
            self.supervisor.disk.memory.workers.pop(self.port, None)
        else:
            self.supervisor.disk.memory.workers[self.port] = record
        self.supervisor.remember()

    def process_ended(self, now: float) -> None:
        """Clean up after the ended process, and let the state machine decide how to continue."""
        assert self.process is not None
        pid = self.process.pid
        end = self._reap(self.process)
        if self.slot.terminated and self.slot.killed and end.code != 0:
            self._record_cut_off(pid, now)
        self.process.close()
        self.process = None
        if self.progress is not None:
            self.progress.close()
        self.progress = self.liveness = self.stacks = self.load = None
        self.blocked_by = 0
        # Look now, because the state changes below.
        is_planned = end.code == NEW_PROCESS_CODE
        self.follows_planned_exit = is_planned
        expected = is_planned or self.slot.state is SlotPhase.STOPPING
        if not expected and (self.beat is None or self.beat.pid != pid or self.beat.state is not WorkerState.CRASHED):
            # A worker that crashes by itself sends its own report, which says more than its exit code.
            patience_s = LAST_BEAT_S if end.code in CRASHED_CODES else 0.0
            self._record_end(pid, self.slot.cause if self.slot.killed else end.cause, now + patience_s)
            self._take_unexplained(now)
        from_outside = end.from_outside and not end.out_of_memory
        if from_outside and not self.slot.killed and self.slot.topology:
            # Somebody else killed the process, so the row that it was executing is not to blame.
            forget_executing(self.supervisor.disk.home(self.slot.topology), self.port)
        never_ran = end.code == NEVER_RAN_CODE
        in_row = not never_ran and self._was_executing()
        has_completed_rows = in_row and not self._was_unproven()
        # This announces the death, and may start the next worker.
        exited = slot.WorkerExited(pid, end.cause, from_outside, never_ran, in_row, has_completed_rows, is_planned)
        self.feed(exited, now)
        # The state machine needed the record to announce the death. It may also have started the next worker.
        if self.process is None:
            self._remember(None)
        if expected:
            self.beat = None

    def _was_executing(self) -> bool:
        topology = self.slot.topology
        return topology is not None and was_executing(self.supervisor.disk.home(topology), self.port)

    def _was_unproven(self) -> bool:
        topology = self.slot.topology
        return topology is not None and was_unproven(self.supervisor.disk.home(topology), self.port)

    def _record_cut_off(self, pid: int, now: float) -> None:
        """A worker has not stopped in time. One that had closed all its tasks has said so in its last heartbeat."""
        if self.beat is None or self.beat.pid != pid or self.beat.state is not WorkerState.RUNNING:
            return
        supervisor, topology = self.supervisor, self.beat.topology_id
        task = self.progress.current_task[0] if self.progress is not None else 0
        component = next((count.component for count in self.beat.tasks if count.task == task), SYSTEM)
        text = (
            f"cleanup was cut off: worker {pid} was killed {supervisor.limits.shutdown_s:g} s after it was asked to "
            "stop. To allow more time, raise supervisor.worker.shutdown.sleep.secs on the supervisors"
        )
        logger.warning("slot %d: %s", self.port, text, extra={"origin": Origin(topology_in(topology))})
        where = component, task, supervisor.host, self.port
        record = ErrorRecord(*where, supervisor.wall(), text, count=0, code=CLEANUP_CUT_OFF)
        self.cut_off = now, SlotProcess(topology, self.port, record)

    def _reap(self, process: WatchedProcess) -> ProcessExit:
        """How the process ended. If the kernel killed it because memory ran out, the cause says so."""
        end = process.reap()
        if end.from_outside and not self.slot.killed and self.oom_kills is not None and self.oom_kills.more():
            cause = end.cause.removesuffix(processes.SENDER_UNKNOWN) + KILLED_FOR_MEMORY
            return replace(end, cause=cause, out_of_memory=True)
        return end

    def _record_end(self, pid: int, cause: str, due: float) -> None:
        """Record an end that the worker itself has not explained. After a crash, wait a moment for its report."""
        text = f"worker {pid} ended: {cause}"
        words = self._end_of_log() if self.slot.topology else ""
        where = SYSTEM, 0, self.supervisor.host, self.port
        record = ErrorRecord(*where, self.supervisor.wall(), text, words, is_fatal=True)
        self.unexplained[pid] = (due, record)

    def _take_unexplained(self, now: float) -> None:
        for pid, (due, record) in list(self.unexplained.items()):
            if now >= due:
                self.errors.append(record)
                del self.unexplained[pid]

    def _end_of_log(self) -> str:
        with contextlib.suppress(OSError, Refused):
            with self.supervisor.disk.log(self.slot.topology or "", self.port).open("rb") as log:
                log.seek(max(0, log.seek(0, 2) - 16 * END_OF_LOG_BYTES))
                lines = map(as_text, log.read().decode(errors="replace").split("\n"))
            # After a fatal signal, Python lists all compiled modules, which would crowd out the cause.
            return "\n".join([line for line in lines if "Extension modules: " not in line])[-END_OF_LOG_BYTES:]
        return ""

    def check_worker(self, now: float) -> None:
        """Once a second, check whether the worker is dead, or only slow."""
        self._take_unexplained(now)
        self._check_memory(now)
        if self.load is not None:  # the start timeout applies, also after a recovery or a rebalance
            self.load.is_slow = now >= self.load.since + SLOW_LOAD_S
            self.liveness, self.blocked_by = None, 0
            return
        if self.process is None or self.slot.state is not SlotPhase.RUNNING:
            return
        if self.liveness is None:
            self.liveness = WorkerLiveness(self.supervisor.worker_timeout_s, now)
        if self.progress is None:
            with contextlib.suppress(OSError):
                self.progress = LoopProgress(self.supervisor.disk.home(self.slot.topology or ""), self.port)
        # Either of them shows that the loop makes progress.
        passes = self.beats + (self.progress.read()[0] if self.progress is not None else 0)
        sample = processes.take_sample(self.process.identity, passes)
        reason = self.liveness.check(sample, now) if sample is not None else ""
        standstill = self.liveness.standstill(now)
        is_blocked = sample is not None and not sample.stopped and now >= self.liveness.passed_at + BLOCKED_S
        self.blocked_by = self.progress.current_task[0] if is_blocked and self.progress is not None else 0
        if standstill:
            self.stacks = self.stacks or StacksWanted(now - STACKS_ASK_S)
            self.stacks.standstill = standstill
            self.stacks.task = self.progress.current_task[0] if self.progress is not None else 0
        if reason:
            self.feed(slot.WorkerStalled(self.process.pid, reason), now)

    def _check_memory(self, now: float) -> None:
        """This also checks a worker that is starting, because loading a model or state may take all memory."""
        if self.over_memory is not None and now >= self.over_memory.at + OVER_MEMORY_S:
            self.over_memory = None
        supervisor, topology = self.supervisor, self.slot.topology
        if supervisor.memory_mb is None or self.process is None or topology is None or self.slot.killed:
            return
        assignment = supervisor.assignment(topology)
        if assignment is None or self.slot.state is SlotPhase.STOPPING:
            return
        if self.memory_limit is None:
            self.memory_limit = MemoryLimit(supervisor.memory_mb, Slot(supervisor.disk.memory.supervisor, self.port))
        if reason := self.memory_limit.check(self.process.pid, supervisor.disk.home(topology), assignment, now):
            state = describe_largest_state(self.beat) if self.beat and self.beat.topology_id == topology else ""
            if not state and self.over_memory and self.over_memory.topology == topology:  # it was still restoring
                state = self.over_memory.largest_state
            self.over_memory = OverMemory(topology, reason, now, state)
            self.feed(slot.WorkerStalled(self.process.pid, reason), now)

    # What the worker reports

    def receive(self, message: FromWorker, now: float) -> None:
        match message:
            case Hello(pid=pid, incarnation=incarnation):
                self._greet(pid, incarnation)
            case HeartbeatMessage(beat=beat):
                self._take_beat(beat, now)
            case PartWritten(pid=pid, part=part):
                self._take_part(pid, part)
            case StillRestoring():
                self.slot = slot.with_more_time(self.slot, now, self.supervisor.limits)
            case Loading(pid=pid, component=component):
                if pid == self.slot.pid:
                    self._take_loading(component, now)
            case StacksText(text=text):
                self._take_stacks(text)
            case _:
                self.supervisor.collect_answer(self.port, message)

    def _take_loading(self, component: str, now: float) -> None:
        limits = self.supervisor.limits
        self.slot = slot.with_more_time(self.slot, now, limits)
        if component:
            self.load = replace(self.load or Load(now), component=component, due=now + limits.start_timeout_s)
        else:
            self.load = None

    def _greet(self, pid: int, incarnation: int) -> None:
        record = self.supervisor.disk.memory.workers.get(self.port)
        if self.process is None or pid != self.process.pid or record is None:
            # This is a stray worker, which an earlier supervisor started, and another one has its slot.
            self.supervisor.send(self.port, Stop(drain=False))
            return
        if record.incarnation != incarnation:
            self._remember(msgspec.structs.replace(record, incarnation=incarnation))
        if self.slot.state is SlotPhase.STOPPING:
            self._ask_stop()
            return
        assignment = self.supervisor.assignment(record.topology)
        # This comes before the assignment, because the worker would start to send to processes that are dead.
        self.supervisor.report_missed_deaths(self.port, record.topology)
        if assignment is not None:
            self.supervisor.send(self.port, Assign(assignment))

    def _take_beat(self, beat: WorkerHeartbeat, now: float) -> None:
        if beat.topology_id == (self.slot.topology or self.slot.wanted):  # its last one may come after its exit
            self.errors = thinned([*self.errors, *beat.errors], ERRORS_KEPT_MAX - len(self.errors_sent))
        if beat.state is WorkerState.CRASHED:
            self.unexplained.pop(beat.pid, None)
        # Of a worker that has ended, only the report of its crash is still of interest.
        if beat.pid != self.slot.pid and beat.state is not WorkerState.CRASHED:
            return
        last, self.beat = self.beat, with_earlier_positions(self.beat, msgspec.structs.replace(beat, errors=()))
        self.beats += 1
        self.idle_beats = self.idle_beats + 1 if is_idle(beat) else 0
        still_news = 0 < self.idle_beats <= IDLE_BEATS_TOLD
        self.changed |= bool(beat.errors) or last is None or urgent_facts(last) != urgent_facts(beat) or still_news
        if last is not None and work_left(last) != work_left(beat):
            assignment = self.supervisor.assignment(beat.topology_id)
            self.changed |= assignment is not None and assignment.is_in_transition
        if beat.state is WorkerState.RUNNING:
            self.load = None
            self.feed(slot.WorkerReady(beat.pid), now)

    def _take_part(self, pid: int, part: CheckpointPart) -> None:
        if self.beat is not None and pid == self.beat.pid == self.slot.pid:
            self.beat = msgspec.structs.replace(self.beat, part=part)  # the next heartbeat repeats it
            self.supervisor.pass_part(self.beat.topology_id, self.port, part)

    # What Nimbus is told

    def report(self, errors_bytes_max: int = ERRORS_BYTES_MAX) -> WorkerHeartbeat | None:
        """The worker's last heartbeat, or a record of why there is none. None if there is nothing to report."""
        current = self.slot
        topology = current.topology or current.wanted
        # Errors of a report that Nimbus did not confirm are sent again first.
        told, later = first_errors([*self.errors_sent, *self.errors], errors_bytes_max)
        self.errors_sent, self.errors = list(told), list(later)
        if topology is None or current.state is SlotPhase.STOPPING:
            return None
        beat = self.beat
        loading = self.load.component if self.load is not None and self.load.is_slow else ""
        if beat is None or beat.topology_id != topology:
            if not (current.cause or self.errors_sent or loading):
                return None
            beat = WorkerHeartbeat(
                topology, self.port, current.pid, 0, 0, WorkerState.CRASHED, host=self.supervisor.host
            )
        state = beat.state if beat.pid == current.pid else WorkerState.CRASHED
        if loading and state is not WorkerState.RUNNING:  # its first heartbeat follows its imports
            state = WorkerState.STARTING
        over = self.over_memory if self.over_memory and self.over_memory.topology == topology else None
        return msgspec.structs.replace(
            beat, state=state, errors=tuple(self.errors_sent), restarts=current.restarts, note=current.cause,
            blocked_by=self.blocked_by, over_memory=over.reason if over else "",
            over_memory_state=over.largest_state if over else "",
            memory_warning=self.memory_limit.warning if self.memory_limit and state is WorkerState.RUNNING else "",
            failures=current.crashes + current.failures, row_crashes=current.row_crashes, loading=loading,
            fruitless_crashes=current.fruitless_crashes, hung_in=current.hung_in,
            follows_planned_exit=self.follows_planned_exit,
            limited_bytes=self.memory_limit.used_bytes if self.memory_limit else 0,
        )  # fmt: skip

    def process_reports(self, now: float) -> list[SlotProcess]:
        found = [SlotProcess(self.slot.topology, self.port)] if self.slot.pid and self.slot.topology else []
        if self.cut_off is not None and now < self.cut_off[0] + CUT_OFF_S:
            found.append(self.cut_off[1])
        return found

    def report_delivered(self) -> None:
        """Forget the errors in the last `report`, which Nimbus has received."""
        self.errors_sent = []

    # Questions of clients

    def ask(self, question: Question, now: float) -> None:
        """Pass a client's question to the worker, if there is one that can answer."""
        if self.process is not None and (self.beat is not None or self.load is not None):
            if isinstance(question, AskStacks):
                self.stacks = self.stacks or StacksWanted(now)
                self.stacks.tokens.add(question.token)
            if isinstance(question, AskProbe) and (blocked := self._blocked_loop(question, now)) is not None:
                self.supervisor.collect_answer(self.port, blocked)
                if blocked.seconds > self.supervisor.worker_timeout_s:
                    return  # repeated questions would fill its channel
            self.supervisor.send(self.port, question)

    def _blocked_loop(self, question: AskProbe, now: float) -> LoopBlocked | None:
        """The answer for a worker that cannot give one. No task is to blame if a signal has stopped it."""
        if self.progress is None or self.liveness is None or self.liveness.last is None:
            return None
        passes, began_ns = self.progress.read()
        task = 0 if self.liveness.last.stopped else self.progress.current_task[0]
        seconds = now - began_ns / 1e9
        return LoopBlocked(question.token, task, seconds) if passes and seconds >= BLOCKED_S else None

    def _take_stacks(self, text: str) -> None:
        request, self.stacks = self.stacks, None
        if request is None:
            return
        for token in sorted(request.tokens):
            self.supervisor.collect_answer(self.port, StacksText(text, token))
        if request.standstill:
            if self.liveness is not None:
                self.liveness.note_stacks(text)
            self._record_standstill(request, text)

    def _record_standstill(self, request: StacksWanted, text: str) -> None:
        """Report the task whose call does not return, with its stack."""
        plan = read_plan(self.supervisor.disk.home(self.slot.topology or ""))
        component = plan.component_of.get(request.task, SYSTEM) if plan is not None else SYSTEM
        if plan is not None and component in plan.components and plan.components[component].kind == "spout":
            request.standstill += f". {heartbeats.LOOP_ADVICE}"
        who = f"component '{component}', task {request.task}: {request.standstill}"
        logger.warning("slot %d: worker %d of %s: %s\n%s", self.port, self.slot.pid, self.slot.topology, who, text)
        where = component, request.task, self.supervisor.host, self.port
        self.errors.append(ErrorRecord(*where, self.supervisor.wall(), request.standstill, text[-STACKS_CHARS_MAX:]))
        self.changed = True

    def collect_stacks(self, now: float) -> None:
        """Collect the stacks. If the worker is too busy to answer, a signal makes it write them, even in a C call."""
        if self.stacks is None or self.process is None:
            return
        path = stacks_path(self.supervisor.disk.home(self.slot.topology or ""), self.port)
        if not self.stacks.dumped and now >= self.stacks.at + STACKS_ASK_S:
            with contextlib.suppress(OSError):
                path.write_bytes(b"")
            # The handler is written in C, so this works while a call does not return.
            self.process.send_signal(signal.SIGUSR1)
            self.stacks.at, self.stacks.dumped = now, True
        elif self.stacks.dumped and now >= self.stacks.at + STACKS_DUMP_S:
            text = ""
            with contextlib.suppress(OSError):
                text = path.read_text(errors="replace")
            if text or now >= self.stacks.at + STACKS_DUMP_MAX_S:
                self._take_stacks(text or "the worker did not respond")

    def close(self) -> None:
        """Release everything. The worker keeps running."""
        self.release_port()
        if self.process is not None:
            self.process.close()
        if self.progress is not None:
            self.progress.close()


def worker_reports(
    controllers: Collection[SlotController], turns: PositionTurns[tuple[int, int]]
) -> tuple[WorkerHeartbeat, ...]:
    """The reports of all workers for the next heartbeat. Data that does not fit is sent with a later one."""
    share = ERRORS_BYTES_MAX // max(1, len(controllers))
    beats = [beat for controller in controllers if (beat := controller.report(share)) is not None]
    for controller in controllers:
        controller.changed = False
    return tuple(share_positions(beats, turns))


def with_earlier_positions(last: WorkerHeartbeat | None, beat: WorkerHeartbeat) -> WorkerHeartbeat:
    """`beat`, with earlier positions of tasks that are still here: a heartbeat may not contain all positions."""
    if last is None or last.incarnation != beat.incarnation or not last.positions:
        return beat
    here = {count.task for count in beat.tasks}
    kept = {task: position for task, position in last.positions.items() if task in here}
    return msgspec.structs.replace(beat, positions={**kept, **beat.positions})


def is_idle(beat: WorkerHeartbeat) -> bool:
    """Whether the worker has nothing to do until new input arrives, even if bolts hold tuples."""
    return beat.in_flight == 0 and (beat.pending == 0 or beat.exhausted)


def work_left(beat: WorkerHeartbeat) -> tuple[object, ...]:
    """The data from which Nimbus proves that no tuple is in flight. During a pause, it is urgent too."""
    queued = {count.task: count.queued for count in beat.tasks if count.queued}
    return (beat.idle, beat.in_flight, beat.pending, beat.links, queued)


def urgent_facts(beat: WorkerHeartbeat) -> tuple[object, ...]:
    """The data that Nimbus should get without waiting for the next heartbeat."""
    state = (beat.part, beat.ended_generation)
    return (beat.pid, beat.state, beat.epoch, beat.version, beat.drained, beat.paused, state)
