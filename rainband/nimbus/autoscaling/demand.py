"""How much work the input of a topology asks for, whether it gets done or not. Pure.

in 20 s the spout emitted 2,000 rows, and its lag grew by 6,000     4 times as many rows arrive as it reads
the bolt's one task was busy all the time                           so the bolt has work for 4 tasks
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from rainband.records.statistics import Statistics, TaskStatistics
from rainband.runtime.health.diagnosis import FULL_CPU, HELD_BACK, LAG_S
from rainband.topology.plan import Plan

CATCH_UP_S = 300.0  # a backlog counts as if it arrived within this time
GUESS = 3.0  # how many times more a source has that is held back and reports no lag
IDLE_CPU = 0.1  # what a worker may use without any rows


@dataclass(frozen=True)
class Demand:
    """By component, in tasks that never pause: how `busy` it was, and how much `work` would keep up with the input.

    `off_loop` are async or blocking. `other_cpu` is what their threads and the engine would need, in processors.
    """

    busy: dict[str, float]
    work: dict[str, float]
    off_loop: frozenset[str]
    other_cpu: float

    @property
    def load(self) -> float:
        """In workers that never pause."""
        return self.other_cpu + sum([work for name, work in self.work.items() if name not in self.off_loop])

    def part(self, share: float) -> Demand:
        work = {name: share * work for name, work in self.work.items()}
        return Demand(self.busy, work, self.off_loop, share * self.other_cpu)


def demand_between(plan: Plan, first: Statistics, last: Statistics) -> Demand:
    """The average between two statistics of the same size."""
    seconds = last.uptime_s - first.uptime_s
    concurrency = {task.component: task.concurrency for task in last.tasks if task.concurrency}
    busy = {
        name: (component.execute_s - first.components[name].execute_s) / seconds / concurrency.get(name, 1)
        for name, component in last.components.items()
        if component.kind == "bolt"
    }
    for task, share in computing_spouts(last):
        busy[task.component] = busy.get(task.component, 0.0) + share
    factors = shortfalls(plan, first, last)
    work = {}
    for name, share in busy.items():  # a backlog of rows says nothing about calls
        serving = min(share, sum([task.busy_serving for task in last.tasks if task.component == name]))
        work[name] = serving + (share - serving) * factors[name]
    other_cpu = sum([max(0.0, load.cpu - load.loop - IDLE_CPU) for load in last.worker_loads])
    overall = sum(work.values()) / total if (total := sum(busy.values())) else 1.0
    return Demand(busy, work, frozenset(concurrency), overall * other_cpu)


def shortfalls(plan: Plan, first: Statistics, last: Statistics) -> dict[str, float]:
    """For each component: the rows that it should have handled, as a multiple of those that it has."""
    if last.lag is None and is_held_back(last):
        return dict.fromkeys(last.components, GUESS)
    seconds = last.uptime_s - first.uptime_s
    earlier = {(edge.source, edge.stream, edge.target): edge.tuples for edge in first.edges}
    factors: dict[str, float] = {}
    for name in sorted(last.components, key=lambda name: -plan.components[name].level):
        before, now = first.components[name], last.components[name]
        if now.kind == "spout":
            done = now.emitted - before.emitted + now.dead_letters - before.dead_letters
            wanted = float(done)
            if now.lag is not None and before.lag is not None:
                wanted += now.lag - before.lag + now.lag * seconds / CATCH_UP_S
        else:
            inputs = [
                (edge.tuples - earlier.get((edge.source, edge.stream, name), 0), factors[edge.source])
                for edge in last.edges
                if edge.target == name and edge.source in factors
            ]
            above = sum([tuples * factor for tuples, factor in inputs]) / max(1, sum([tuples for tuples, _ in inputs]))
            done = now.executed - before.executed
            wanted = above * (done + now.queued - before.queued)
        factors[name] = max(0.0, wanted / done) if done > 0 else 1.0
    return factors


def computing_spouts(now: Statistics) -> Iterator[tuple[TaskStatistics, float]]:
    """The spouts on the loops, and how busy they are. A call that only waits for rows is not work."""
    cpu = {(load.host, load.port): load.cpu + load.starved for load in now.worker_loads}
    for task in now.tasks:
        if now.components[task.component].kind == "spout" and not task.concurrency:
            yield task, min(task.busy, cpu.get((task.host, task.port), 0.0))


def busy_workers(now: Statistics) -> dict[tuple[str, int], float]:
    """How busy each worker is, by host and port."""
    waits: defaultdict[tuple[str, int], float] = defaultdict(float)
    for task, share in computing_spouts(now):
        waits[task.host, task.port] += task.busy - share
    return {(one.host, one.port): max(one.cpu, one.loop - waits[one.host, one.port]) for one in now.worker_loads}


def is_held_back(now: Statistics) -> bool:
    """Whether a spout lags, waits for room below it, or waits for its turn in a worker that is full."""
    if any(one.lag is not None and one.lag > LAG_S * one.emitted_per_s for one in now.components.values()):
        return True
    full = {worker for worker, busy in busy_workers(now).items() if busy >= FULL_CPU}
    spouts = [task for task in now.tasks if now.components[task.component].kind == "spout"]
    return any(task.blocked >= HELD_BACK or (task.host, task.port) in full for task in spouts)
