"""Numbers at a steady rate, added up by key in two workers, with every step in SQLite. It sets no interval."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from pathlib import Path

from rainband import ReliableSpout, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple
from rainband.sinks import SqlSink

RATE = 200.0
BURST = 5  # rows, because single ones would keep both workers awake
SLOW_WRITE_S = 0.4


class Numbers(ReliableSpout):
    """Ends once the file `end` exists, and writes the number of its rows to `emitted`."""

    outputs = ("key", "n")

    def __init__(self, directory: str, keys: int) -> None:
        self.directory, self.keys = directory, keys

    def open(self, context: TopologyContext) -> None:
        self.n, self.due_at = 0, 0.0

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position

    def next_tuple(self) -> None:
        if os.path.exists(f"{self.directory}/end"):
            Path(self.directory, "emitted").write_text(str(self.n))
            self.finish()
        elif time.monotonic() >= self.due_at:
            self.emit([self.n % self.keys, self.n], message_id=self.n)
            self.n += 1
            if self.n % BURST == 0:
                self.due_at = time.monotonic() + BURST / RATE


class Sum(StatefulBolt):
    outputs = ("n", "total")
    total = State(0)
    ballast = State("")  # written once, so that many keys make the state large and quiet

    def execute(self, tup: Tuple) -> None:
        if not self.total:
            self.ballast = str(tup["key"]).ljust(1000)
        assert int(self.ballast) == tup["key"]
        self.total += tup["n"]
        self.emit([tup["n"], self.total])


class Steps(SqlSink):
    """Its writes are slow while the file `slow` exists."""

    def __init__(self, directory: str) -> None:
        super().__init__("steps", url=f"sqlite:///{directory}/steps.db")
        self.directory = directory

    def has_cheap_commits(self) -> bool:
        return True

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        if os.path.exists(f"{self.directory}/slow"):
            time.sleep(SLOW_WRITE_S)
        super().write(tups, batch)


def topology(directory: str, budget_mb: int, keys: int = 50) -> Topology:
    config = {"topology.workers": 2, "topology.spout.wait.ms": 10, "topology.state.memory.mb": budget_mb or None}
    builder = TopologyBuilder("paced", config)
    builder.set_spout("numbers", Numbers(directory, keys))
    builder.set_bolt("sum", Sum(), parallelism=2).fields_grouping("numbers", ["key"])
    builder.set_bolt("store", Steps(directory)).global_grouping("sum")
    return builder.create_topology()
