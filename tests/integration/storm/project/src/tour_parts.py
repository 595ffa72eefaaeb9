"""Uses most of streamparse, and notes what it sees."""

import os
from decimal import Decimal

from streamparse import BatchingBolt, ReliableSpout, Stream, TicklessBatchingBolt
from streamparse.bolt import Bolt


def note(component, *facts):
    with open(component.storm_conf["notes"], "a") as file:
        file.write(f"{component.component_name} {facts!a}\n")


class Rows(ReliableSpout):
    outputs = ("n", "value")

    def initialize(self, conf, context):
        self.rows = list(enumerate(["né".encode(), (1, (2,)), {1: None, None: 2}, Decimal("1.5"), 2**70, "bad"]))
        note(self, conf["greeting"], self.topology_name, os.path.exists("tour_parts.py"))

    def activate(self):
        note(self, "active")

    def next_tuple(self):
        if self.rows:
            row = self.rows.pop(0)
            note(self, self.emit(row, tup_id=row[0], need_task_ids=row[0] == 0))

    def ack(self, tup_id):
        note(self, "done", tup_id, self.failed_tuples[tup_id])
        super().ack(tup_id)


class Shapes(Bolt):
    outputs = ("n", Stream(["pair"], "odd"), Stream(["n"], "to", direct=True))
    exit_on_exception = False

    def process(self, tup):
        note(self, type(tup.id), tup.component, tup.stream, tup.task, tup.values.value)
        if tup.values.value == "bad":
            raise ValueError("a bad row")
        (task,) = [int(task) for task, name in self.context["task->component"].items() if name == "chosen"]
        note(self, self.emit([tup.values.n], stream="to", direct_task=task, need_task_ids=True))
        self.emit([tup.values.n])
        if tup.values.n == 1:
            self.emit([[1, 2]], stream="odd")


class Crashes(Bolt):
    def initialize(self, conf, context):
        self.has_raised = False

    def process(self, tup):
        note(self, tup.values[0], self.has_raised)
        if not os.path.exists(mark := self.storm_conf["notes"] + ".raised"):
            os.mkdir(mark)
            self.has_raised = True
            raise OSError("once")


class Chosen(Bolt):
    auto_ack = False

    def process(self, tup):
        note(self, *tup.values)
        self.ack(tup.id)


class Batches(BatchingBolt):
    ticks_between_batches = 2
    ticks = 0

    def group_key(self, tup):
        return tup.values.n % 2

    def process_tick(self, tup):
        self.ticks += 1
        super().process_tick(tup)

    def process_batch(self, key, tups):
        for tup in tups:
            note(self, key, tup.values.n, self.ticks > 2)


class Tickless(TicklessBatchingBolt):
    secs_between_batches = 0.1

    def process_batch(self, key, tups):
        for tup in tups:
            note(self, key, tup.values.n)
