"""Workers side by side in virtual time: each has a clock of its own, which its user code moves on by what a call costs.

So a loop that is full is full for 100 % of its time, also when ten of them run in this process.
"""

from __future__ import annotations

import msgspec

from rainband.core.clock import VirtualClock
from rainband.messaging.links.memory_network import MemoryHub
from rainband.nimbus.entries import TopologyEntry, TopologyRow
from rainband.nimbus.reporting.statistics import TopologyStatistics
from rainband.nimbus.workers.reports import WorkerReports
from rainband.records.placement import Assignment, Placement, Slot, TopologyStatus
from rainband.records.statistics import Statistics
from rainband.topology.graph import Topology
from rainband.worker.host_interface import Surroundings
from rainband.worker.worker import Worker

HOP_S = 0.0001
LOOK_S = 0.001


class Work:
    """The time of one worker, and how much of it was spent computing."""

    def __init__(self) -> None:
        self.clock = VirtualClock(100.0)
        self.cpu_s = 0.0


class Now:
    """The work of the worker that has its turn."""

    work = Work()


def compute(seconds: float) -> None:
    """Called by user code: this call computes for so long."""
    Now.work.clock.advance(seconds)
    Now.work.cpu_s += seconds


def wait(seconds: float) -> None:
    """Called by user code: this call waits for so long, for a database perhaps."""
    Now.work.clock.advance(seconds)


def now() -> float:
    """The time of the worker that has its turn."""
    return Now.work.clock.now()


class Parallel:
    """Runs `topology` on `workers` workers, its executors dealt out in turn."""

    def __init__(self, topology: Topology, workers: int) -> None:
        self.topology = topology
        self.works = [Work() for _ in range(workers)]
        self.hub = MemoryHub(lambda source, target, frame: (HOP_S,), 100.0)
        slots = [Slot("host", 6700 + number) for number in range(workers)]
        plan = self.topology.plan
        placements = tuple([
            Placement(executor, slots[number % workers], 1) for number, executor in enumerate(plan.executors())
        ])
        assignment = Assignment("parallel-1", 1, TopologyStatus.ACTIVE, placements, {"host": "127.0.0.1"})
        active = TopologyStatus.ACTIVE
        self.entry = TopologyEntry(TopologyRow(plan.name, "parallel-1", 1, active, active, 0.0), plan, assignment)
        self.statistics = TopologyStatistics(WorkerReports())
        self.workers = [
            Worker(
                plan,
                assignment,
                slot,
                Surroundings(
                    incarnation=1000 + number,
                    network=self.hub.network(assignment.address(slot)),
                    load=self.topology.load,
                    custom=self.topology.custom_grouping,
                    seed=number,
                    clock=self.works[number].clock,
                    virtual=True,
                    alone=False,
                ),
            )
            for number, slot in enumerate(slots)
            if assignment.on(slot)
        ]

    def run(self, seconds: float) -> Statistics:
        """What Nimbus says of it after so long. Whoever is behind in time has the next turn."""
        end = 100.0 + seconds
        beat_at = dict.fromkeys(range(len(self.workers)), 100.0)
        while True:
            number = min(range(len(self.workers)), key=lambda number: self.works[number].clock.now())
            worker, work = self.workers[number], self.works[number]
            now = work.clock.now()
            if now >= end:
                break
            Now.work = work
            self.hub.advance(now)
            deadline = worker.step(now)
            if work.clock.now() == now:
                work.clock.advance(min(max(deadline - now, 0.00001), LOOK_S))
            if now >= beat_at[number]:
                beat_at[number] = now + 1.0
                beat = msgspec.structs.replace(worker.heartbeat(now), cpu_s=work.cpu_s)
                self.statistics.reports.hear(worker.slot, beat)
        return self.statistics.statistics(self.entry, missing=0, wanted=len(self.workers), uptime_s=seconds)
