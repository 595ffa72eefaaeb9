"""Each kind of bolt loads a model, below spouts that continue through a recovery because they cannot seek."""

import os
import time

from weights import ALIVE, load_shared, note

from rainband import Bolt, Sink, Spout, State, StatefulBolt, TopologyBuilder
from rainband.streams import StreamBuilder


class Rows(Spout):
    outputs = ("n",)

    def open(self, context):
        self.context, self.n, self.due = context, 0, 0.0

    def next_tuple(self):
        if time.monotonic() >= self.due:
            self.n, self.due = self.n + 1, time.monotonic() + 0.05
            self.emit([self.n], message_id=self.n)


class AsyncRows(Rows):
    async def next_tuple(self):
        super().next_tuple()


class Loads:
    def __init__(self, folder):
        self.folder = folder

    def prepare(self, context):
        self.task = context.task_id
        ALIVE.add(self)
        copies = sum(other.task == self.task for other in ALIVE)
        load_shared(self.folder)
        note(self.folder, "prepared", component=context.component, copies=copies)
        while os.path.exists(f"{self.folder}/hold-{context.component}"):
            time.sleep(0.05)

    def __call__(self, rows):
        return rows


class Plain(Loads, Bolt):
    def execute(self, tup): ...


class Blocking(Plain):
    blocking = True


class Async(Loads, Bolt):
    async def execute(self, tup): ...


class Stateful(Loads, StatefulBolt):
    count = State(0)

    def execute(self, tup):
        self.count += 1


class Store(Loads, Sink):
    def write(self, tups, batch): ...


def all_kinds(folder):
    builder = StreamBuilder("kinds", config={"topology.workers": 2})
    builder.set_spout("rows", Rows(), 2)
    builder.set_spout("more", AsyncRows(), 2)
    for kind in (Plain, Blocking, Async, Stateful, Store):
        bolt = builder.set_bolt(kind.__name__.lower(), kind(folder), 2)
        bolt.fields_grouping("rows", ["n"]).fields_grouping("more", ["n"])
    builder.stream("rows").map_batches(Loads(folder), name="step", parallelism=2).key_by("n").count()
    return builder.create_topology()


def on_gpus(folder):
    builder = TopologyBuilder("gpus", config={"topology.workers": 2})
    builder.set_spout("rows", Rows())
    builder.set_bolt("model", Stateful(folder), 2, cpu=1.5, resources={"gpu": 1}).fields_grouping("rows", ["n"])
    return builder.create_topology()
