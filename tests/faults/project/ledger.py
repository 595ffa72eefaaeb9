"""Numbers at a steady rate, counted and added up by key, with every step in SQLite. It has versions to deploy."""

from __future__ import annotations

import os
import time
from random import Random

from rainband import Bolt, ReliableSpout, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple
from rainband.sinks import SqlSink

KEYS = 600
BALLAST_BYTES = 8000  # for each key, so that the state is copied ahead of a pause and exceeds the budget
RATE = 50.0
BURST = 10  # rows, because single ones would keep all workers awake
ROUND = 100
REFUSED = 97


class Numbers(ReliableSpout):
    """Ends at a round number once the file `end` exists."""

    outputs = ("key", "n")

    def __init__(self, end: str) -> None:
        self.end = end

    def open(self, context: TopologyContext) -> None:
        self.n, self.due_at = 0, 0.0

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position

    def next_tuple(self) -> None:
        if self.n % ROUND == 0 and os.path.exists(self.end):
            self.finish()
        elif self.n < KEYS or time.monotonic() >= self.due_at:
            self.emit([self.n % KEYS, self.n], message_id=self.n)
            self.n += 1
            if self.n % BURST == 0:
                self.due_at = time.monotonic() + BURST / RATE


class Pass(Bolt):
    outputs = ("key", "n")

    def execute(self, tup: Tuple) -> None:
        self.emit(tup.values)


class Sum(StatefulBolt):
    outputs = ("n", "count", "total")
    count = State(0)
    total = State(0)
    ballast = State(b"")

    def execute(self, tup: Tuple) -> None:
        ballast = Random(tup["key"]).randbytes(BALLAST_BYTES)
        if not self.count:
            self.ballast = ballast
        self.count += 1
        self.total += tup["n"]
        self.emit([tup["n"], self.count if self.ballast == ballast else -1, self.total])


class Judge(Bolt):
    """A strict one makes dead letters, which a later version gets again."""

    outputs = ("n", "count", "total")
    max_retries = 0

    def __init__(self, is_strict: bool) -> None:
        self.is_strict = is_strict

    def execute(self, tup: Tuple) -> None:
        if self.is_strict and tup["n"] % REFUSED == 0:
            raise ValueError("refused on purpose")
        self.emit(tup.values)


def topology(directory: str, summer: str, tasks: int, workers: int, budget_mb: int, options: str) -> Topology:
    """`summer` names the bolt with state. The option `ahead` adds a bolt, which shifts all task ids."""
    config = {"topology.workers": workers, "topology.checkpoint.interval.secs": 0.3, "topology.spout.wait.ms": 25}
    builder = TopologyBuilder("ledger", {**config, "topology.state.memory.mb": budget_mb or None})
    builder.set_spout("numbers", Numbers(f"{directory}/end"))
    if "ahead" in options:
        builder.set_bolt("ahead", Pass()).shuffle_grouping("numbers")
    source = "ahead" if "ahead" in options else "numbers"
    builder.set_bolt(summer, Sum(), parallelism=tasks).fields_grouping(source, ["key"])
    builder.set_bolt("judge", Judge("strict" in options), parallelism=2).shuffle_grouping(summer)
    builder.set_bolt("store", SqlSink("steps", url=f"sqlite:///{directory}/steps.db")).global_grouping("judge")
    return builder.create_topology()
