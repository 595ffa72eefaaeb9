"""A live job for `benchmarks.pauses`. It appends its results, each with its delay, to a file in `folder`."""

import json
import os
import time
from pathlib import Path

from rainband import Bolt, MapState, ReliableSpout, Sink, State, StatefulBolt, TopologyBuilder

WORKERS = 3
ROWS_PER_S = 100
KEYS = 61
LARGE_MB = 100
ENTRY_BYTES = 1000


def load_model(folder, seconds):
    """Stand in for slow imports and a model. Records how many live processes hold one, including this one."""
    if "BENCHMARK_CLIENT" in os.environ:
        return
    Path(folder, f"{os.getpid()}.model").touch()
    holders = [path for path in Path(folder).glob("*.model") if Path("/proc", path.stem, "exe").exists()]
    Path(folder, f"{len(holders)}.copies").touch()
    time.sleep(seconds)


def append(folder, batch, tups):
    rows = [[tup["n"], tup["count"], tup["due"], time.monotonic() - tup["due"]] for tup in tups]
    with open(Path(folder, "results"), "ab", buffering=0) as file:
        file.write(json.dumps([batch, rows]).encode() + b"\n")


class Numbers(ReliableSpout):
    outputs = ("n", "key", "due", "count")

    def __init__(self, began):
        self.began = began

    def reads_from(self):
        return {"system": "numbers"}

    def open(self, context):
        self.next = context.task_index

    def next_tuple(self):
        due = self.began + self.next / ROWS_PER_S
        if time.monotonic() >= due:
            self.emit([self.next, self.next % KEYS, due, 0], message_id=self.next)
            self.next += WORKERS

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Write(Bolt):
    def __init__(self, folder):
        self.folder = folder

    def execute(self, tup):
        append(self.folder, None, [tup])


class Count(StatefulBolt):
    outputs = Numbers.outputs
    count = State(0)

    def execute(self, tup):
        self.count += 1
        self.emit([tup["n"], tup["key"], tup["due"], self.count])


class LargeCount(Count):
    entries = MapState()

    def execute(self, tup):
        if not self.count:
            for number in range(LARGE_MB * 1_000_000 // ENTRY_BYTES // KEYS):
                self.entries[number] = os.urandom(ENTRY_BYTES)
        super().execute(tup)


class Store(Sink):
    def __init__(self, folder):
        self.folder = folder

    def writes_to(self):
        return "results", "a file that all hosts see"

    def has_cheap_commits(self):
        return True

    def write(self, tups, batch):
        append(self.folder, str(batch), tups)


def topology(folder: str, kind: str, began: str):
    builder = TopologyBuilder("paused", config={"topology.workers": WORKERS, "topology.worker.imports": ["model"]})
    builder.set_spout("numbers", Numbers(float(began)), parallelism=WORKERS)
    work = {"stateless": Write(folder), "stateful": Count(), "large": LargeCount()}[kind]
    builder.set_bolt("work", work, parallelism=WORKERS).fields_grouping("numbers", ["key"])
    if kind != "stateless":
        builder.set_bolt("store", Store(folder), parallelism=WORKERS).fields_grouping("work", ["key"])
    return builder.create_topology()
