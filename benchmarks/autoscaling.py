"""How often autoscaling rescales a job whose load steps up tenfold and back.

The decisions are Nimbus's own. The job is a model: a source, two bolts that share their workers' loops, rates that
vary by a tenth, workers that get less efficient as they get more, and a pause for each rescaling.
"""

from __future__ import annotations

from random import Random
from typing import Any

from rainband import Bolt, TopologyBuilder, Tuple
from rainband.nimbus.autoscaling.sizing import HISTORY, Resize, decide, tasks_for
from rainband.nimbus.deploys.admission import apply_reshape
from rainband.nimbus.entries import Reshape
from rainband.records.statistics import ComponentStatistics, EdgeStatistics, Statistics, TaskStatistics, WorkerLoad
from rainband.sources import IterableSpout

COST_S = {"rows": 0.00001, "parse": 0.0001, "score": 0.0004}
RATE = 1000
LOOK_S, PAUSE_S, STEP_S = 5, 10, 1800
LOSS = 0.01  # of the speed, for each further worker
MOST = 32


class Step(Bolt):
    outputs = ("value",)

    def execute(self, tup: Tuple) -> None:
        self.emit(tup.values)


class ModelJob:
    def __init__(self, seed: int, reports_lag: bool) -> None:
        builder = TopologyBuilder("model")
        builder.set_spout("rows", IterableSpout([0]))
        builder.set_bolt("parse", Step()).shuffle_grouping("rows")
        builder.set_bolt("score", Step()).fields_grouping("parse", ["value"])
        self.plan = builder.create_topology().plan
        self.random = Random(seed)
        self.reports_lag = reports_lag
        self.seen: list[Statistics] = []
        self.time = self.lag = self.done = 0
        self.execute_s = dict.fromkeys(COST_S, 0.0)

    def run(self, rate: int) -> dict[str, Any]:
        """Take this load for STEP_S."""
        began, sizes, stable_s = self.time, [self.plan.workers], 0
        while self.time < began + STEP_S:
            self.seen = [*self.seen, self.look(rate)][-HISTORY:]
            if isinstance(resize := decide(self.plan, self.seen, 1, MOST), Resize):
                reshape = Reshape(resize.workers, resize.executors)
                self.plan, self.seen = apply_reshape(self.plan, reshape, tasks_for(self.plan, resize)), []
                self.time += PAUSE_S
                self.lag += PAUSE_S * rate
                sizes.append(resize.workers)
                stable_s = self.time - began
        return {"rescalings": len(sizes) - 1, "workers": sizes, "stable_after_s": stable_s, "lag_at_end": self.lag}

    def look(self, rate: int) -> Statistics:
        """Let LOOK_S pass. The fullest worker sets the pace."""
        plan = self.plan
        slower = (1 + LOSS * (plan.workers - 1)) * self.random.uniform(0.95, 1.05)
        costs = {task: slower * COST_S[name] / len(plan.tasks[name]) for task, name in plan.component_of.items()}
        loops = [sum([cost for task, cost in costs.items() if task % plan.workers == at]) for at in range(plan.workers)]
        self.lag += int(LOOK_S * rate * self.random.uniform(0.9, 1.1))
        rows = min(self.lag, int(LOOK_S / max(loops)))
        self.time, self.lag, self.done = self.time + LOOK_S, self.lag - rows, self.done + rows
        lag, blocked = self.lag if self.reports_lag else None, float(self.lag > 0)
        components = {}
        for name, component in plan.components.items():
            self.execute_s[name] += rows * slower * COST_S[name]
            components[name] = ComponentStatistics(
                name, emitted=self.done, executed=self.done, execute_s=self.execute_s[name], tasks=component.tasks,
                kind=component.kind, blocked=blocked, lag=lag, executed_per_s=rows / LOOK_S,
            )  # fmt: skip
        tasks = [
            TaskStatistics(task, name, "", task % plan.workers, busy=rows * costs[task] / LOOK_S, blocked=blocked)
            for task, name in plan.component_of.items()
        ]
        loads = [WorkerLoad("", at, rows * loop / LOOK_S, rows * loop / LOOK_S) for at, loop in enumerate(loops)]
        return Statistics(
            plan.name, uptime_s=self.time, workers_wanted=plan.workers, components=components, tasks=tuple(tasks),
            edges=(EdgeStatistics("rows", "", "parse", self.done), EdgeStatistics("parse", "", "score", self.done)),
            worker_loads=tuple(loads), lag=lag,
        )  # fmt: skip


def compare(rounds: int) -> dict[str, Any]:
    """The worst of `rounds` seeds, for a source that reports its lag and for one that does not."""
    found = {}
    for name, reports_lag in ("with_lag", True), ("without_lag", False):
        jobs = [ModelJob(seed, reports_lag) for seed in range(rounds)]
        found[name] = {
            step: max([job.run(rate) for job in jobs], key=lambda figures: figures["rescalings"])
            for step, rate in (("before", RATE), ("up", 10 * RATE), ("down", RATE))
        }
    return found
