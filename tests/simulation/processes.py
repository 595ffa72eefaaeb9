"""The process table: worker processes that can be killed, stopped and slowed, each a Worker in a shell of its own.

The shell is the product's. This file stands for the rest of the process: its start, its loop, the line to the
supervisor, and asking before going on after a gap longer than the lease.
"""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING, Any

import msgspec

from rainband.records.checkpoints import CheckpointPart
from rainband.records.heartbeats import WorkerState
from rainband.records.placement import Assignment, Slot
from rainband.runtime.host.exit_codes import NEVER_RAN_CODE, NEW_PROCESS_CODE
from rainband.runtime.host.messages import Assign, HeartbeatMessage, Hello, Loading, PartWritten, Stop, ToWorker
from rainband.supervisor.processes import ProcessExit, ProcessIdentity
from rainband.worker.flow.edge_ids import EdgeIdGenerator
from rainband.worker.host_interface import Surroundings
from rainband.worker.process.reuse import ProcessReuse
from rainband.worker.shell import WorkerShell, waiting_for_generation
from rainband.worker.spouts.local_spout import LocalSpout
from rainband.worker.worker import Worker
from simulation.copies import SeparateStateFiles
from simulation.observer import Observer
from simulation.stateful import SimStateFiles, StateOracle
from simulation.wires import WireNetwork

if TYPE_CHECKING:
    from simulation.hosts import Host
    from simulation.world import World

BEAT_S = 1.0
LEASE_S = 30.0
ANSWER_S = 2.0
CONTROL_S = 0.0005
GENERATION_S = 0.02
NEVER = float("inf")


class HostClock:
    """The clock of one host: virtual time with an offset of its own."""

    def __init__(self, world: World, address: str, offset: float) -> None:
        self.world = world
        self.address = address
        self.offset = offset

    def now(self) -> float:
        return self.world.time + self.offset

    def wall(self) -> float:
        return self.world.wall(self.address)


class NarrowIds(EdgeIdGenerator):
    """Ids of 8 bits: they collide all the time."""

    def restarted_from(self, state: int) -> EdgeIdGenerator:
        return NarrowIds(state)

    def next(self) -> int:
        return super().next() & 0xFF or 1


class WorkerProcess:
    """One process on `slot`. Its Worker exists once the interpreter is up, `spawn_s` after the start."""

    def __init__(self, host: Host, port: int, topology_id: str, pid: int, start: int) -> None:
        self.host = host
        self.world = host.world
        self.slot = Slot(host.name, port)
        self.port = port
        self.topology_id = topology_id
        self.pid = pid
        self.start = start
        self.identity = ProcessIdentity(pid, int(1000 * self.world.time), host.name)
        self.address = f"{host.address}:{port}"
        self.incarnation = self.world.draw_id()
        self.worker: Worker | None = None
        self.observer: Observer | None = None
        self.network: WireNetwork | None = None
        self.alive = True
        self.stopped = False
        self.stood: list[tuple[float, float]] = []
        self.stood_since = 0.0
        self.signalled = 0
        self.pass_s = self.world.options.pass_s
        self.next_at = NEVER
        self.token = 0
        self.stepped_at = 0.0
        self.booted_at = float("inf")
        self.placed_at = float("inf")
        self.last_pass_at = 0.0
        self.passes = 0
        self.received = 0
        self.sent: list[ToWorker] = []  # by the supervisor, and on the way
        self.said: list[ToWorker] = []
        self.greeted = 0
        self.reuse = ProcessReuse(host.files.topologies / topology_id, port, host.clock)
        self.shell = WorkerShell(self._make_worker, self._send_heartbeat, BEAT_S, self._send_part, self.reuse.allows)
        self.asking_until = 0.0
        self.exit = ProcessExit(None, "", False)
        self.is_closed = False

    # Time

    def wake(self, at: float = 0.0) -> None:
        """Run a pass at `at` or as soon as may be."""
        if at < self.world.time:
            at = self.world.time
        if at < self.stepped_at + self.pass_s:
            at = self.stepped_at + self.pass_s
        if at < self.next_at and self.alive:
            self.next_at = at
            self.token += 1
            self.world.at(at, self._due, self.token)

    def _due(self, token: int) -> None:
        if token == self.token and self.alive:
            self.next_at = NEVER
            if not self.stopped:
                self.run()

    def set_stopped(self, stopped: bool) -> None:
        if stopped and not self.stopped:
            self.stood_since = self.world.time
        elif self.stopped and not stopped:
            self.stood.append((self.stood_since, self.world.time))
        self.stopped = stopped
        if not stopped:
            self.wake()

    def ran_s(self) -> float:
        """For how long it has run in all, not counting when it stood still."""
        stood_s = sum(end - begin for begin, end in self.stood if begin >= self.booted_at)
        if self.stopped:
            stood_s += self.world.time - max(self.booted_at, self.stood_since)
        return self.world.time - self.booted_at - stood_s

    # Begin

    def boot(self) -> None:
        """The interpreter is up: read the home, build the worker."""
        if not self.alive:
            return
        if self.stopped:
            self.world.after(0.1, self.boot)
            return
        assignment = self.host.homes.get(self.topology_id)
        if assignment is None or not assignment.on(self.slot):
            self.end(2, "its home is gone")
            return
        if self.world.time < self.host.bad_until:
            self.end(NEVER_RAN_CODE, "this host lacks a package")
            return
        if self.host.hanging_component and self.host.supervisor is not None:
            self.host.supervisor.told(self.port, Loading(self.pid, self.host.hanging_component))
            return
        submitted = self.world.submitted_topologies[self.topology_id]
        if isinstance(submitted.oracle, StateOracle) and self._waits_for_generation(assignment):
            return
        self.network = WireNetwork(self.world.wires, self.address)
        self.network.box.wake_process = self.wake
        if not isinstance(submitted.oracle, StateOracle):
            self.observer = Observer(submitted.oracle, self)
        self.shell.begin(assignment)
        assert self.worker is not None
        self.world.laws.owns(self.worker)
        self.booted_at = self.placed_at = self.world.time
        self.last_pass_at = self.host.clock.now()
        self.shell.beat(self.last_pass_at)
        self.run()

    def _waits_for_generation(self, assignment: Assignment) -> bool:
        """Whether another process was in this generation: then Nimbus has to make the next one."""
        if self.shell.stop_wanted or any(isinstance(message, Stop) for message in self.said):
            self.end(0, "told to stop")
            return True
        if self.host.entered.get((self.topology_id, self.port), -1) < assignment.generation:
            return False
        beat = waiting_for_generation(assignment, self.slot, self.pid, self.incarnation, self.reuse.forbidden_until())
        self.greet()
        if self.host.supervisor is not None:
            self.host.supervisor.told(self.port, HeartbeatMessage(beat))
        self.world.after(GENERATION_S, self.boot)
        return True

    def _make_worker(self, assignment: Assignment, survivors: dict[int, LocalSpout]) -> Worker:
        """Make the worker; with state, in a generation in which no other process was on this slot."""
        submitted = self.world.submitted_topologies[self.topology_id]
        oracle, load = submitted.oracle, submitted.load.topology
        files = None
        if isinstance(oracle, StateOracle):
            self.host.entered[self.topology_id, self.port] = assignment.generation
            self.reuse.generations += 1
            oracle.enters(self.address, assignment)
            if self.world.options.copies:
                files = SeparateStateFiles(self, oracle, assignment)
            else:
                files = SimStateFiles(oracle.files, self.world.after, lambda: self.alive, self.incarnation)
            files.is_full = lambda: self.world.time < self.host.full_until
            if load.plan.moves_state and not self.world.options.copies:
                self.host.state_files.append(files)

        def refuse_to_prepare(context: object) -> None:
            raise self.host.reopening_error

        def load_component(component: str) -> Any:
            instance = load.load(component)
            if files is not None:
                instance.oracle = oracle
            if self.host.reopening_error and self.reuse.generations > 1:
                instance.prepare = refuse_to_prepare
            return instance

        assert self.network is not None
        self.worker = Worker(
            submitted.load.plan,
            assignment,
            self.slot,
            Surroundings(
                incarnation=self.incarnation,
                network=self.network,
                load=load_component,
                custom=load.custom_grouping,
                seed=self.world.draw_id(),
                clock=self.host.clock,
                positions=self.host.positions_of(self.topology_id),
                instruments=self.observer,
                virtual=True,
                simulates_wakeups=self.world.options.sleeps,
                alone=False,
                pid=self.pid,
                start=self.start,
                state_files=files,
                read_blob=self.host.files.savepoint_files(assignment, submitted.load.plan, self.slot),
                state_directory=self.host.files.home(self.topology_id),
            ),
            survivors,
        )
        if self.observer is not None:
            self.observer.watch(self.worker)
        if self.world.options.crowded:
            loop = self.worker.loop
            loop.read_tuples, loop.share, loop.room_limit_min = 1, 0, 1
        if self.world.options.id_bits < 62:
            self.worker.run_queue.edge_ids = NarrowIds(self.worker.run_queue.edge_ids.state)
        return self.worker

    # The loop

    def run(self) -> None:
        """One turn of the loop of a real worker process."""
        worker = self.worker
        if worker is None:
            return
        self.stepped_at = self.world.time
        now = self.host.clock.now()
        if self.asking_until:
            self._wait_for_answer(now)
            return
        if now - self.last_pass_at > LEASE_S:
            self._ask(now)
            return
        self.last_pass_at = now
        before = worker.state
        deadline = self.shell.step(now)
        self.passes += 1
        self.world.steps += 1
        if self.host.crashes_at_every_row and any(bolt.runner.begun for bolt in worker.wiring.local_bolts.values()):
            self.kill(from_outside=False, cause="killed by SIGILL")
            return
        if worker.state is WorkerState.CRASHED:
            self.reuse.note_error(worker.lifecycle.open_error)
            self.shell.beat(now)
            self.end(NEVER_RAN_CODE if self.passes == 1 else 1, "exit code")
            return
        self.serve(now, deadline > now or worker.state is not before)
        if worker.state is not before and not self.shell.is_answered:
            self.asking_until = now + ANSWER_S
        if self.alive and self.shell.is_finished(now):
            code = NEW_PROCESS_CODE if self.shell.needs_new_process else 0
            self.end(code, f"exit code {code}")
        if self.alive:
            until = min(deadline, self.shell.beat_at, self.shell.stop_at, now + BEAT_S)
            self.wake(until - self.host.clock.offset)
            self.world.bounds.passed(self)

    def serve(self, now: float, idle: bool) -> None:
        said, self.said = self.said, []
        for message in said:
            self.obey(message, now)
        if now >= self.shell.beat_at:
            self.greet()
            self.shell.stop_wanted |= not self.still_wanted()
        self.shell.serve(now, idle=idle)

    def obey(self, message: ToWorker, now: float) -> None:
        before = self.shell.worker.assignment
        if isinstance(message, Assign):
            self.world.note(f"apply {self.slot.supervisor}:{self.port} {message.assignment.version}")
        self.shell.obey(message, now)
        after = self.shell.worker.assignment
        if after is not before:
            self.placed_at = self.world.time
            self.world.laws.owns(self.shell.worker)
        if (after.epoch, after.version) < (before.epoch, before.version):
            self.world.wrong("A1", f"{self.address} goes back from version {before.version} to {after.version}")
        if self.observer is not None:
            self.observer.placed()

    def still_wanted(self) -> bool:
        assignment: Assignment | None = self.host.homes.get(self.topology_id)
        return assignment is not None and bool(assignment.on(self.slot))

    def _ask(self, now: float) -> None:
        """It stood still for longer than its lease: its work may be somebody else's by now."""
        self.asking_until = now + ANSWER_S
        if not self.still_wanted():
            self.shell.stop_wanted = True
        self.greeted = 0
        self.shell.is_answered = False
        self.greet()
        self.wake(self.world.time + 0.02)

    def _wait_for_answer(self, now: float) -> None:
        said, self.said = self.said, []
        for message in said:
            self.obey(message, now)
        if self.shell.is_answered or self.shell.stop_wanted or now >= self.asking_until:
            self.asking_until = 0.0
            self.last_pass_at = now
        self.wake(self.world.time + 0.02)

    # The line to the supervisor

    def greet(self) -> None:
        """Say hello to a supervisor that has not heard of this process."""
        supervisor = self.host.supervisor
        if supervisor is not None and self.greeted != supervisor.incarnation:
            self.greeted = supervisor.incarnation
            supervisor.told(self.port, Hello(self.port, self.pid, self.incarnation, self.topology_id))

    def _send_part(self, part: CheckpointPart) -> None:
        if self.host.supervisor is not None and self.greeted == self.host.supervisor.incarnation:
            self.host.supervisor.told(self.port, PartWritten(self.pid, part))

    def _send_heartbeat(self, now: float) -> None:
        assert self.worker is not None
        beat = self.worker.heartbeat(now)
        self.world.hear_errors(beat)
        self.greet()
        supervisor = self.host.supervisor
        if supervisor is not None:
            supervisor.told(self.port, HeartbeatMessage(msgspec.structs.replace(beat, errors=())))

    def tell(self, message: ToWorker) -> None:
        """The supervisor says something. All of it arrives in order, as on a real connection."""
        self.sent.append(message)
        self.world.after(CONTROL_S, self._hear)

    def _hear(self) -> None:
        message = self.sent.pop(0)
        if self.alive:
            self.said.append(message)
            if self.worker is not None:
                self.wake()

    # The end

    def end(self, code: int, cause: str) -> None:
        """It ends by itself."""
        if code in (0, NEW_PROCESS_CODE) and self.worker is not None:
            self.shell.stop(self.host.clock.now())
            self.is_closed = True
        self._gone(ProcessExit(code, cause, False))

    def kill(self, from_outside: bool, cause: str = "killed by SIGKILL") -> None:
        """Gone at once; nothing is closed."""
        if self.alive:
            self._gone(ProcessExit(-9, cause, from_outside))

    def _gone(self, how: ProcessExit) -> None:
        self.alive = False
        self.exit = how
        if self.network is not None:
            self.network.close()
        if self.worker is not None and not self.is_closed:
            self.worker.offloop.close()
        if self.worker is not None:
            self.worker.keeper.close()
        self.world.disturb()
        self.world.laws.process_gone(self, how)
        self.world.deaths.setdefault(self.address, []).append(self.world.time)
        self.host.process_gone(self)
        self.world.note(f"gone {self.host.name}:{self.port} {how.cause}")


class Handle:
    """What a supervisor holds of a process; stands for rainband.supervisor.processes.WatchedProcess."""

    def __init__(self, process: WorkerProcess, child: bool) -> None:
        self.process = process
        self.child = child
        self.identity = process.identity
        self.pid = process.pid
        self.signalled = 0

    def alive(self) -> bool:
        return self.process.alive

    def send_signal(self, number: int) -> None:
        if not self.process.alive:
            return
        self.signalled = number
        if number == signal.SIGTERM:
            self.process.shell.stop_wanted = True
            self.process.wake()

    def kill(self) -> None:
        self.signalled = signal.SIGKILL
        self.process.kill(from_outside=False)

    def reap(self, timeout_s: float = 5.0) -> ProcessExit:
        if not self.child:
            return ProcessExit(None, "exited; exit code unknown", True)
        return self.process.exit

    def close(self) -> None:
        """Nothing to let go of."""
