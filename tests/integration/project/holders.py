"""Storm's batcher and join, each with a sink. An order's payment comes 300 orders later."""

import time
from pathlib import Path

from rainband import ManualBolt, ReliableSpout, TopologyBuilder
from rainband.sinks import SqlSink

DELAY = 300


class Shop(ReliableSpout):
    """Emits orders until the file `stop` exists, and then the remaining payments."""

    outputs = {"orders": ("n",), "payments": ("n",)}

    def __init__(self, stop):
        self.stop = Path(stop)
        self.orders = 0
        self.payments = 0
        self.due_at = 0.0

    def next_tuple(self):
        if self.stop.exists():
            self.pay_until(self.orders)
            self.finish()
        elif time.monotonic() >= self.due_at:
            self.due_at = time.monotonic() + 0.02
            for _ in range(10):
                self.emit([self.orders], message_id=("order", self.orders), stream="orders")
                self.orders += 1
            self.pay_until(self.orders - DELAY)

    def pay_until(self, end):
        while self.payments < end:
            self.emit([self.payments], message_id=("payment", self.payments), stream="payments")
            self.payments += 1

    def position(self):
        return self.orders, self.payments

    def seek(self, position):
        self.orders, self.payments = position


class Batcher(ManualBolt):
    outputs = ("n",)

    def prepare(self, context):
        self.batch = []

    def execute(self, tup):
        self.batch.append(tup)

    def tick(self):
        batch, self.batch = self.batch, []
        self.emit_many([tup.values for tup in batch], anchors=batch)
        for tup in batch:
            self.ack(tup)

    on_end = tick


class Join(ManualBolt):
    outputs = ("n",)

    def prepare(self, context):
        self.waiting = {}

    def execute(self, tup):
        other = self.waiting.pop(tup["n"], None)
        if other is None:
            self.waiting[tup["n"]] = tup
            return
        assert other.stream != tup.stream
        self.emit(tup.values, anchors=[other, tup])
        self.ack(other)
        self.ack(tup)


def topology(directory):
    builder = TopologyBuilder("shop", {"topology.workers": 2, "topology.checkpoint.interval.secs": 0.25})
    builder.set_spout("shop", Shop(f"{directory}/stop"))
    batcher = builder.set_bolt("batcher", Batcher(), 2, config={"topology.tick.tuple.freq.secs": 1.5})
    batcher.shuffle_grouping("shop", stream="orders")
    join = builder.set_bolt("join", Join(), 2)
    join.fields_grouping("shop", ["n"], stream="orders").fields_grouping("shop", ["n"], stream="payments")
    for name in ("batcher", "join"):
        builder.set_bolt(f"{name}-rows", SqlSink("rows", url=f"sqlite:///{directory}/{name}.db")).shuffle_grouping(name)
    return builder.create_topology()
