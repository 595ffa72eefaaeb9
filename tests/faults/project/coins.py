"""Gives each row a random coin, and adds it to the total of its key. A return to older state then shows in the results.

All its files are in one `folder` that every host sees, which stands for servers elsewhere.
"""

import json
import os
import random
import time
from pathlib import Path

from rainband import ReliableSpout, Sink, Spout, State, StatefulBolt, TopologyBuilder

KEYS = 200


class Paced:
    """Rows come at `rate` a second, until the file `end` says how many there are."""

    outputs = ("id", "key")

    def __init__(self, folder, rate):
        self.folder = folder
        self.rate = rate

    def reads_from(self):
        return {"system": "numbers"}

    def open(self, context):
        self.next = 0
        self.due = time.monotonic()

    def is_due(self):
        now = time.monotonic()
        if now < self.due:
            return False
        self.due = max(self.due, now - 0.1) + 1 / self.rate
        end = Path(self.folder, "end")
        return not end.exists() or self.next < int(end.read_text())


class Numbers(Paced, ReliableSpout):
    def next_tuple(self):
        if self.is_due():
            self.emit([self.next, self.next % KEYS], message_id=self.next)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Queue(Paced, Spout):
    """It has no position, and never delivers a row again once that is acked."""

    def open(self, context):
        super().open(context)
        self.acked = set(map(int, Path(self.folder, "acked").read_text().split()))

    def next_tuple(self):
        while self.next in self.acked:
            self.next += 1
        if self.is_due():
            self.emit([self.next, self.next % KEYS], message_id=self.next)
            self.next += 1

    def ack(self, message_id):
        append(Path(self.folder, "acked"), message_id)

    def fail(self, message_id):
        self.next = min(self.next, message_id)


class Totals(StatefulBolt):
    outputs = ("id", "key", "coin", "total")
    total = State(0)
    last_id = State(-1)
    ballast = State(b"")

    def __init__(self, skips_repeats):
        self.skips_repeats = skips_repeats

    def execute(self, row):
        if self.skips_repeats and row["id"] <= self.last_id:
            return
        if self.last_id < 0:
            self.ballast = os.urandom(2000)
        coin = random.SystemRandom().randrange(1000)
        self.last_id = row["id"]
        self.total += coin
        self.emit([row["id"], row["key"], coin, self.total])


class Results(Sink):
    def __init__(self, folder, destination):
        self.folder = folder
        self.destination = destination

    def writes_to(self):
        return "results", self.destination

    def has_cheap_commits(self):
        return True

    def write(self, tups, batch):
        append(Path(self.folder, "results"), [list(tup.values) for tup in tups])


def append(path, value):
    with open(path, "ab", buffering=0) as file:
        file.write(json.dumps(value).encode() + b"\n")


def topology(name, folder, rate, config, is_queue=False, destination="a server"):
    builder = TopologyBuilder(name, {"topology.spout.wait.ms": 20, **config})
    if is_queue:
        builder.set_spout("rows", Queue(folder, rate), config={"topology.spout.ack": "saved"})
    else:
        builder.set_spout("rows", Numbers(folder, rate))
    builder.set_bolt("totals", Totals(is_queue), 4).fields_grouping("rows", ["key"])
    builder.set_bolt("results", Results(folder, destination)).global_grouping("totals")
    return builder.create_topology()
