"""A job in which a test plants faults while it runs: a file named after the fault says which key has it."""

import time
from pathlib import Path

from rainband import Bolt, ReliableSpout, State, StatefulBolt, TopologyBuilder

KEYS = 20
ROWS_PER_S = 100


def planted(folder, fault):
    try:
        return Path(folder, fault).read_text()
    except FileNotFoundError:
        return ""


class Rows(ReliableSpout):
    """Four of five rows have the hot key, if there is one."""

    outputs = ("key",)
    next = 0

    def __init__(self, folder):
        self.folder = folder

    def open(self, context):
        self.due, self.lag = time.monotonic(), context.gauge("lag")

    def next_tuple(self):
        if time.monotonic() >= self.due:
            self.lag.set(int((time.monotonic() - self.due) * ROWS_PER_S))
            self.due, self.next = self.due + 1 / ROWS_PER_S, self.next + 1
            hot = self.next % 5 and planted(self.folder, "hot")
            self.emit([hot or f"key-{self.next // 5 % KEYS}"], message_id=self.next)

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Count(StatefulBolt):
    """Its gauges show which task has which key."""

    times = State(0)

    def __init__(self, folder):
        self.folder = folder

    def prepare(self, context):
        self.context = context

    def execute(self, tup):
        self.times += 1
        self.context.gauge(tup["key"]).set(1)
        if planted(self.folder, "hot") == tup["key"]:
            time.sleep(2 / ROWS_PER_S)
        while planted(self.folder, "hang") == tup["key"]:
            time.sleep(0.1)


class Ask(Bolt):
    blocking = True

    def __init__(self, folder):
        self.folder = folder

    def execute(self, tup):
        while planted(self.folder, "blocking-hang") == tup["key"]:
            time.sleep(0.1)


def topology(name, folder, workers):
    builder = TopologyBuilder(name, config={"topology.workers": workers})
    builder.set_spout("rows", Rows(folder))
    builder.set_bolt("count", Count(folder), parallelism=4).fields_grouping("rows", ["key"])
    builder.set_bolt("ask", Ask(folder)).shuffle_grouping("rows")
    return builder.create_topology()
