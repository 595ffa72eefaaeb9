"""Many checkpoints in little time: the workers of one topology with state, without hosts and Nimbus.

`run_dense(seed)` takes a checkpoint every few passes. Now and then a worker dies, and all restart from the last
checkpoint. Each manifest is judged as in the whole simulation, see stateful.py. Without the daemons, passes, frames and
files are interleaved in many more ways in the same time.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

import msgspec

from kit.pieces import tiny_pieces
from rainband.core.clock import VirtualClock
from rainband.messaging.links.memory_network import MemoryHub
from rainband.nimbus.checkpointing.checkpoints import TopologyCheckpoints
from rainband.records.checkpoints import Checkpoint
from rainband.records.heartbeats import WorkerState
from rainband.records.placement import Assignment, Placement, Slot, TopologyStatus
from rainband.runtime.checkpoints import file_chain
from rainband.runtime.host.messages import CheckpointDone
from rainband.worker.checkpointing.disk import chain as disk_chain
from rainband.worker.checkpointing.disk import tables as disk_tables
from rainband.worker.host_interface import Surroundings
from rainband.worker.tasks.local_task import LocalTask
from rainband.worker.worker import Worker
from simulation.at_least_once import EarlyLoad, EarlyOracle
from simulation.forgetting import ForgettingLoad, ForgettingOracle
from simulation.holding import HoldingLoad
from simulation.long_lists import ListLoad, ListOracle
from simulation.options import Options
from simulation.processed_acks import ProcessedLoad, ProcessedOracle
from simulation.stateful import SimStateFiles, StatefulLoad, StateOracle
from simulation.waiting import WaitingLoad, WaitingOracle

ROUNDS_MAX = 100_000
CALM_ROUNDS = 60_000  # after them nobody dies, so that the run ends
STEP_S = 0.3
ROWS = 150
Act = Callable[[], object]


@dataclass(frozen=True)
class DenseOutcome:
    """How a run ended. `violation` is '' for a good one."""

    seed: int
    violation: str
    checkpoints: int
    restores: int


class DenseCluster:
    """Up to three workers. Each round, some of them make a pass, and what is due happens.

    With an even seed, frames get lost and come twice, workers also die while others restart, and tasks move. With a
    `directory`, the state is on disk there, and a worker that dies may lose its database. With `waits`,
    the topology is that of waiting.py, and all workers restart some time after one has halted. With `paced`, they
    are granted the fastest pace whatever they offer, and now and then none. With `early`, the sink delivers at
    least once. With `lists`, the topology is that of long_lists.py. With `awaits`, the bolt with state is async.
    With `acks_processed`, the topology is that of processed_acks.py. With `holds`, it is that of holding.py.
    With `forgets`, it is that of forgetting.py.
    """

    def __init__(
        self, seed: int, directory: Path | None = None, waits: bool = False, paced: bool = False, early: bool = False,
        lists: bool = False, awaits: bool = False, acks_processed: bool = False, holds: bool = False,
        forgets: str = "",
    ) -> None:  # fmt: skip
        self.directory = directory
        self.paced = paced
        self.random = rng = Random(f"dense {seed}")
        self.slots = [Slot("h", 6700 + number) for number in range(rng.choice((1, 2, 2, 3, 3)))]
        options = Options(
            seed, roots=ROWS, rate=rng.choice((0.7, 2.0, 7.0)), workers=len(self.slots), stateful=True,
            credit=rng.choice((1, 2, 8, 4096)), pending=rng.choice((1, 4, 1000)), wait_ms=5.0, paced=paced,
            awaits=awaits, acks_processed=acks_processed, forgets=forgets,
        )  # fmt: skip
        self.rough = seed % 2 == 0
        self.kills = rng.choice((0.0, 0.002, 0.01))
        self.speed = rng.choice((0.3, 0.7, 1.0))
        self.delays_s = rng.choice(((0.0,), (0.0, 0.3), (0.0, 0.0, 0.9)))
        self.violations: list[str] = []
        self.clock = VirtualClock(1000.0)
        self.hub = MemoryHub(self.fate, self.clock.now())
        load = WaitingLoad if waits else EarlyLoad if early else ListLoad if lists else StatefulLoad
        if holds:
            load = HoldingLoad
        if forgets:
            load = ForgettingLoad
        self.load = (ProcessedLoad if acks_processed else load)("t0", options, 0)
        config = {"topology.fail.on.dead.letter": waits, "topology.state.memory.mb": 1 if directory else None}
        self.plan = self.load.topology.with_config({name: value for name, value in config.items() if value}).plan
        oracle = WaitingOracle if waits else EarlyOracle if early else ListOracle if lists else StateOracle
        if acks_processed:
            oracle = ProcessedOracle
        if forgets:
            oracle = ForgettingOracle
        self.oracle = oracle(self.load, options, lambda text: None, self.violations, self.clock.now)
        self.known = TopologyCheckpoints()
        self.assignment = Assignment("t0-1", 1, TopologyStatus.ACTIVE, self.place(1), {"h": "10.0.0.1"})
        self.workers: dict[Slot, Worker] = {}
        self.due: list[tuple[float, Act]] = []
        self.incarnations = 0
        self.arrives: dict[tuple[str, str], float] = {}
        for slot in self.assignment.slots():
            self.start(slot, {})

    def place(self, version: int) -> tuple[Placement, ...]:
        executors = self.load.topology.plan.executors()
        return tuple([Placement(executor, self.random.choice(self.slots), version) for executor in executors])

    def fate(self, source: str, target: str, frame: bytes) -> list[float]:
        """Frames of one link arrive late, but in order, unless the network is rough."""
        now = self.hub.now
        if self.rough and self.random.random() < 0.1:
            return self.random.choice([[], [0.0, 0.5]])
        at = max(now + self.random.choice(self.delays_s), self.arrives.get((source, target), 0.0))
        self.arrives[source, target] = at
        return [at - now]

    def later(self, seconds: float, act: Callable[..., object], *args: Any) -> None:
        self.due.append((self.clock.now() + seconds, lambda: act(*args)))

    def start(self, slot: Slot, survivors: dict[int, LocalTask]) -> None:
        self.incarnations += 1
        incarnation = self.incarnations
        address = self.assignment.address(slot)
        self.oracle.enters(address, self.assignment)

        def load(component: str) -> Any:
            instance = self.load.topology.load(component)
            instance.oracle = self.oracle
            return instance

        def lives() -> bool:
            return slot in self.workers and self.workers[slot].incarnation == incarnation

        self.workers[slot] = Worker(
            self.plan,
            self.assignment,
            slot,
            Surroundings(
                incarnation=incarnation,
                network=self.hub.network(address),
                load=load,
                custom=self.load.topology.custom_grouping,
                seed=self.random.getrandbits(32),
                clock=self.clock,
                virtual=True,
                alone=False,
                start=incarnation,
                state_files=SimStateFiles(self.oracle.files, self.later, lives, incarnation),
                state_directory=self.directory,
            ),
            survivors,
        )

    def kill(self, slot: Slot) -> None:
        """A worker dies. The others restart, one after the other, from the last checkpoint."""
        old = self.assignment
        moves = self.rough and self.random.random() < 0.3
        self.assignment = msgspec.structs.replace(
            old, version=old.version + 1, generation=old.generation + 1, checkpoint=self.known.last,
            placements=self.place(old.version + 1) if moves else old.placements,
        )  # fmt: skip
        dead = self.workers.pop(slot)
        dead.offloop.close()
        dead.network.close()
        dead.keeper.close()
        if dead.keeper.disk is not None and self.random.random() < 0.3:
            dead.keeper.disk.database.discard()
        for other in self.slots:
            self.later(self.random.choice((0.0, 0.1, 0.5)), self.restart, other, self.assignment)

    def restart(self, slot: Slot, assignment: Assignment) -> None:
        if assignment is not self.assignment:
            return  # another worker has died since
        survivors: dict[int, LocalTask] = {}
        if slot in self.workers:
            worker = self.workers.pop(slot)
            survivors = worker.retire(assignment, self.clock.now())
            worker.network.close()
            worker.keeper.close()
        if assignment.on(slot):
            self.start(slot, survivors)

    def confirm(self, worker: Worker, checkpoint: Checkpoint) -> None:
        """Tell a worker that a checkpoint is complete, if it still runs."""
        if self.workers.get(worker.slot) is worker:
            pace_s = self.random.choice((0.0, 0.1, 0.1, 0.1)) if self.paced else 0.0
            done = CheckpointDone(checkpoint.number, pace_s=pace_s, waiting_since=checkpoint.waiting_since)
            worker.keeper.confirm(done, self.clock.now())

    def round(self) -> None:
        self.clock.advance(STEP_S)
        now, rng = self.clock.now(), self.random
        self.hub.advance(now)
        if self.due:
            due, self.due = self.due, []
            for at, act in due:
                if at <= now:
                    act()
                else:
                    self.due.append((at, act))
        for slot, worker in rng.sample(list(self.workers.items()), len(self.workers)):
            if rng.random() >= self.speed:
                continue
            worker.step(now)
            if worker.state is WorkerState.CRASHED:
                self.violations.append(f"X0: {worker.heartbeat(now).errors}")
            if worker.keeper.has_news:
                assert worker.keeper.checkpoints is not None
                worker.keeper.told_part = part = worker.keeper.checkpoints.part
                checkpoint = self.known.completed_by(slot, part, self.assignment, now)
                if checkpoint is not None:
                    self.known.written(checkpoint)
                    self.oracle.judge(checkpoint)
                    for other in self.workers.values():
                        self.later(rng.choice((0.0, 0.0, 0.05, 0.2)), self.confirm, other, checkpoint)

    def play(self) -> None:
        """Until everything is stored, or a law is broken."""
        for number in range(ROUNDS_MAX):
            self.round()
            if self.violations:
                return
            halted = [slot for slot, worker in self.workers.items() if worker.user_errors.failure]
            if halted and self.random.random() < 0.05:
                self.kill(halted[0])
            all_run = len(self.workers) == len(self.assignment.slots())
            if number < CALM_ROUNDS and self.random.random() < self.kills and self.workers and (all_run or self.rough):
                self.kill(self.random.choice(list(self.workers)))
            if number % 50 == 49 and not self.oracle.unfinished():
                return
        self.violations.append(f"C8: after {ROUNDS_MAX} passes, rows {self.oracle.unfinished()} are not stored")


def run_dense(seed: int, directory: Path | None = None, waits: bool = False, **kinds: bool | str) -> DenseOutcome:
    """One whole run. `kinds` are the other options of `DenseCluster`."""
    cluster = DenseCluster(seed, directory, waits, **kinds)
    cluster.play()
    for worker in cluster.workers.values():
        worker.offloop.close()
        worker.keeper.close()
    return DenseOutcome(seed, "".join(cluster.violations[:1]), cluster.oracle.judged, cluster.oracle.restores)


@contextmanager
def little_memory():
    """A few rows fill the memory, and the files are swept all the time, in small slices."""
    with (
        tiny_pieces(rows_share=0.004),
        patch.multiple(disk_tables, RECORD_BYTES=4, TRANSACTION_ROWS=3),
        patch.multiple(file_chain, SMALL_BYTES=2000, SMALL_FILES=3),
        patch.multiple(disk_chain, SLICE_BYTES=400, COPY_BYTES=400, FILE_BYTES=8000, COMPACTION_PACE=0),
    ):
        yield


def run_on_disk(seed: int, paced: bool = False, lists: bool = False) -> DenseOutcome:
    with TemporaryDirectory() as directory, little_memory():
        return run_dense(seed, Path(directory), paced=paced, lists=lists)


def run_paced(seed: int, lists: bool = False) -> DenseOutcome:
    """Chains grow old after a few checkpoints, so that the workers often have to agree on a new one."""
    with patch.multiple(file_chain, FILES_MAX=2, SMALL_FILES=3):
        return run_dense(seed, paced=True, lists=lists)


def run_mirrored(seed: int, lists: bool = False) -> DenseOutcome:
    """The same with two chains that take turns, although the state is small and changes fast."""
    with (
        patch.multiple(file_chain, MIRRORED_BYTES=200, QUIET_SHARE=1e9),
        patch.object(file_chain.FileChain, "starts_over", lambda chain, is_new_chain: is_new_chain),
    ):
        return run_paced(seed, lists)
