"""Numbers at a steady rate, added up by key in two workers, with every step in SQLite. It sets no interval."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence

from rainband import ReliableSpout, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple
from rainband.sinks import SqlSink

KEYS = 50
RATE = 200.0
SLOW_WRITE_S = 0.4


class Numbers(ReliableSpout):
    """Ends once the file `end` exists."""

    outputs = ("key", "n")

    def __init__(self, directory: str) -> None:
        self.directory = directory

    def open(self, context: TopologyContext) -> None:
        self.n, self.due_at = 0, 0.0

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position

    def next_tuple(self) -> None:
        if os.path.exists(f"{self.directory}/end"):
            self.finish()
        elif time.monotonic() >= self.due_at:
            self.due_at = time.monotonic() + 1.0 / RATE
            self.emit([self.n % KEYS, self.n], message_id=self.n)
            self.n += 1


class Sum(StatefulBolt):
    outputs = ("n", "total")
    total = State(0)

    def execute(self, tup: Tuple) -> None:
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


def topology(directory: str, budget_mb: int) -> Topology:
    builder = TopologyBuilder("paced", {"topology.workers": 2, "topology.state.memory.mb": budget_mb or None})
    builder.set_spout("numbers", Numbers(directory))
    builder.set_bolt("sum", Sum(), parallelism=2).fields_grouping("numbers", ["key"])
    builder.set_bolt("store", Steps(directory)).global_grouping("sum")
    return builder.create_topology()
