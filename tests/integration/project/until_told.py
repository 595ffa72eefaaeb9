"""Sums numbers by key until the secret `end` says yes. A start from the beginning leaves a mark.

No worker can start while the file `broken` exists.
"""

import time
from pathlib import Path

from rainband import ReliableSpout, State, StatefulBolt, TopologyBuilder

KEYS = 20


class Numbers(ReliableSpout):
    outputs = ("key", "n")

    def __init__(self, directory):
        self.directory = Path(directory)

    def open(self, context):
        self.n, self.next_at, self.secret = 0, 0.0, context.secret

    def next_tuple(self):
        if time.monotonic() < self.next_at:
            return
        self.next_at = time.monotonic() + 0.1
        if self.secret("end") == "yes":
            (self.directory / "rows").write_text(str(self.n))
            self.finish()
            return
        if self.n == 0:
            with open(self.directory / "beginnings", "a") as file:
                file.write("x")
        for key in range(KEYS):
            self.emit([key, self.n], message_id=self.n)
            self.n += 1

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Sum(StatefulBolt):
    sum = State(0)

    def __init__(self, directory):
        self.directory = Path(directory)

    def prepare(self, context):
        assert not (self.directory / "broken").exists()

    def execute(self, tup):
        self.sum += tup["n"]


def topology(directory):
    builder = TopologyBuilder("sums", config={"topology.workers": 2, "topology.spout.wait.ms": 50})
    builder.set_spout("numbers", Numbers(directory))
    builder.set_bolt("sum", Sum(directory), parallelism=2, cpu=0.25).fields_grouping("numbers", ["key"])
    return builder.create_topology()


def check_sums(running, directory):
    running.wait_drained(120)
    assert (directory / "beginnings").read_text() == "x"
    rows = int((directory / "rows").read_text())
    for key in range(KEYS):
        assert running.state("sum", key) == {"sum": sum(range(key, rows, KEYS))}
