"""A topology with state whose rows are also broadcast into shared state. Beside the laws of stateful.py:

B1 in each manifest, each task has every row below the saved positions once: in its shared state, or waiting
"""

import asyncio
from collections import Counter

from rainband import State, StatefulBolt
from rainband.runtime.checkpoints.files import INPUTS
from rainband.runtime.checkpoints.parts import part_records
from simulation.stateful import Seen, StatefulLoad, StateOracle


class Replica(Seen, StatefulBolt):
    applied = State((), shared=True)

    def prepare(self, context):
        super().prepare(context)
        self.index = context.task_index

    async def execute(self, tup):
        if tup["row"] % 40 == 13 * self.index:  # the tasks fall behind in turn
            await asyncio.sleep(2)
        self.applied += (tup["row"],)


class BroadcastLoad(StatefulLoad):
    def add_more(self, builder):
        builder.set_bolt("all", Replica(), 3).all_grouping("source")
        self.inputs["all"] = []


class BroadcastOracle(StateOracle):
    def judge(self, checkpoint):
        super().judge(checkpoint)
        applied = {}
        waiting = {task: [] for task in self.load.tasks["all"]}
        for part in checkpoint.parts:
            for task, table, rows in part_records(part, self.files.__getitem__):
                if table == "applied" and rows:
                    applied[task] = rows[-1][1]
                elif table == INPUTS and task in waiting:
                    waiting[task] += [values[0] for _, _, values in rows]
        for task, rows in waiting.items():
            if Counter([*applied.get(task, ()), *rows]) != Counter(self.covered):
                self.wrong("B1", f"in checkpoint {checkpoint.number}, task {task} has lost or repeated a broadcast")
