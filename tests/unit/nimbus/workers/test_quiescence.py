"""Drained is never said too early and always in the end: workers in a model with slow links, ticks and lazy beats."""

from __future__ import annotations

from collections import deque
from random import Random

import pytest

from rainband.nimbus.entries import TopologyEntry, TopologyRow
from rainband.nimbus.workers.quiescence import QuiescenceProof
from rainband.records.heartbeats import LinkCount, TaskCount, WorkerHeartbeat, WorkerState
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.topology.plan import ComponentPlan, InputPlan, Plan, StreamPlan

ID = "chain-1-1"
LEVELS = 4
STREAM = {"default": StreamPlan(("n",))}


def chain() -> Plan:
    """A spout and three bolts in a row; untracked."""
    components = {"spout": ComponentPlan("spout", "spout", STREAM, (), 1, 1, 64, level=LEVELS - 1)}
    for number in range(1, LEVELS):
        source = "spout" if number == 1 else f"bolt{number - 1}"
        inputs = (InputPlan(source, "default", "shuffle"),)
        level = LEVELS - 1 - number
        components[f"bolt{number}"] = ComponentPlan(f"bolt{number}", "bolt", STREAM, inputs, 1, 1, 64, level=level)
    return Plan("chain", components, {})


class Model:
    """Workers that hand tuples on: (level, whether it came of the spout). Worker 0 has the spout."""

    def __init__(self, seed: int, workers: int, ticks: bool) -> None:
        self.random = Random(seed)
        self.slots = [Slot("a", 6700 + number) for number in range(workers)]
        self.ticks = ticks
        self.left = self.random.randrange(1, 6)
        self.queues: list[deque[tuple[int, bool]]] = [deque() for _ in self.slots]
        self.wires = {(a, b): deque[tuple[int, bool]]() for a in range(workers) for b in range(workers) if a != b}
        self.sent = dict.fromkeys(self.wires, 0)
        self.received = dict.fromkeys(self.wires, 0)
        self.replayed = [0] * workers

    def replay(self, worker: int) -> None:
        """The first bolt gets a dead letter again."""
        self.replayed[worker] += 1
        self.queues[worker].append((1, True))

    def send(self, worker: int, level: int, from_spout: bool) -> None:
        target = self.random.randrange(len(self.slots))
        if target == worker:
            self.queues[worker].append((level, from_spout))
        else:
            self.sent[worker, target] += 1
            self.wires[worker, target].append((level, from_spout))

    def move(self) -> None:
        """Anything that may happen next."""
        what = self.random.randrange(4)
        worker = self.random.randrange(len(self.slots))
        if what == 0 and self.left:
            self.left -= 1
            self.send(0, 1, True)
        elif what == 1 and self.queues[worker]:
            level, from_spout = self.queues[worker].popleft()
            if level < LEVELS - 1:
                for _ in range(self.random.randrange(3)):
                    self.send(worker, level + 1, from_spout)
        elif what == 2 and self.wires:
            source, target = self.random.choice(list(self.wires))
            if self.wires[source, target]:
                self.received[source, target] += 1
                self.queues[target].append(self.wires[source, target].popleft())
        elif what == 3 and self.ticks and self.random.random() < 0.3:
            self.send(worker, self.random.randrange(2, LEVELS), False)

    def beat(self, worker: int) -> WorkerHeartbeat:
        peers = [number for number in range(len(self.slots)) if number != worker]
        links = tuple(
            LinkCount(f"127.0.0.1:{6700 + n}", n + 1, self.sent[worker, n], self.received[n, worker]) for n in peers
        )
        tasks = (TaskCount(1, "spout", finished=self.left == 0),) if worker == 0 else ()
        tasks += (TaskCount(2, "bolt1", letters_replayed=self.replayed[worker]),)
        return WorkerHeartbeat(
            ID, 6700 + worker, 1, worker + 1, 1, WorkerState.RUNNING,
            tasks=tasks, idle=not self.queues[worker], links=links,
        )  # fmt: skip

    @property
    def done(self) -> bool:
        places = [*self.queues, *self.wires.values()]
        return self.left == 0 and not any(from_spout for place in places for _, from_spout in place)


@pytest.mark.slow
@pytest.mark.parametrize("ticks", [False, True])
@pytest.mark.parametrize("workers", [1, 2, 3])
def test_said_when_it_is_so_and_only_then(workers: int, ticks: bool) -> None:
    for seed in range(150):
        model = Model(seed, workers, ticks)
        executors = [Executor("spout", 1, 1), *(Executor(f"bolt{n}", n + 1, n + 1) for n in range(1, LEVELS))]
        places = tuple(Placement(e, model.slots[n % workers], 1) for n, e in enumerate(executors))
        assignment = Assignment(ID, 1, TopologyStatus.ACTIVE, places, {"a": "127.0.0.1"})
        entry = TopologyEntry(
            TopologyRow("chain", ID, 1, TopologyStatus.ACTIVE, TopologyStatus.ACTIVE, 0.0), chain(), assignment
        )
        rest = QuiescenceProof()
        beats: dict[Slot, WorkerHeartbeat] = {}
        turns: dict[Slot, int] = {}
        said = False
        replays_left = 2
        for step in range(20_000):
            model.move()
            if said or model.random.random() < 0.2:
                worker = model.random.randrange(workers)
                if said:  # a worker sends a heartbeat as soon as it has replayed something
                    model.replay(worker)
                    replays_left -= 1
                beats[model.slots[worker]], turns[model.slots[worker]] = model.beat(worker), step
                said = rest.check(entry, beats, turns)
                assert not said or model.done, f"seed {seed}: said too early at step {step}"
            if said and not replays_left:
                break
        else:
            pytest.fail(f"seed {seed}: never said")
