"""Counts and sums numbers by their last digit, until the secret `end` says yes."""

import time

from rainband import ReliableSpout, State, StatefulBolt, TopologyBuilder

PENDING = 50


class Numbers(ReliableSpout):
    outputs = ("digit", "n")

    def open(self, context):
        self.n, self.next_at, self.secret = 0, 0.0, context.secret

    def next_tuple(self):
        if time.monotonic() < self.next_at:
            return
        self.next_at = time.monotonic() + 0.2
        if self.secret("end").strip() == "yes":
            print(f"ended after {self.n} rows", flush=True)
            self.finish()
            return
        if self.n == 0:
            print("began with the first row", flush=True)
        for digit in range(10):
            self.emit([digit, self.n], message_id=self.n)
            self.n += 1

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Count(StatefulBolt):
    times = State(0)
    sum = State(0)

    def execute(self, tup):
        self.times += 1
        self.sum += tup["n"]


def topology():
    config = {"topology.workers": 2, "topology.max.spout.pending": PENDING, "topology.spout.wait.ms": 50}
    builder = TopologyBuilder("counting", config=config)
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("count", Count(), parallelism=2).fields_grouping("numbers", ["digit"])
    return builder.create_topology()
