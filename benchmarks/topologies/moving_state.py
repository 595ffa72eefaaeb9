"""A count of 100 bytes per key. First each key comes once, then keys come at a steady rate, and a sink notes when."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence

from rainband import ReliableSpout, Sink, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple

AT_ONCE = 100
RATE = 2000
PRIME = 1_000_000_007


def key_of(row: int, keys: int) -> int:
    """Each run of `keys` rows has every key once, so the count after a row is `row // keys + 1`."""
    return row * PRIME % keys if row >= keys else row


class Keys(ReliableSpout):
    outputs = ("key", "row")

    def __init__(self, keys: int) -> None:
        self.keys, self.row = keys, 0

    def open(self, context: TopologyContext) -> None:
        self.due_at = 0.0

    def next_tuple(self) -> None:
        if self.row < self.keys or time.monotonic() >= self.due_at:
            self.due_at = time.monotonic() + AT_ONCE / RATE
            for row in range(self.row, self.row + AT_ONCE):
                self.emit([key_of(row, self.keys), row], message_id=row)
            self.row += AT_ONCE

    def position(self) -> int:
        return self.row

    def seek(self, row: int) -> None:
        self.row = row


class Count(StatefulBolt):
    outputs = ("row", "count")
    count = State("0")

    def __init__(self, keys: int) -> None:
        self.keys = keys

    def execute(self, tup: Tuple) -> None:
        count = int(self.count) + 1
        self.count = str(count).ljust(100)
        if tup["row"] >= self.keys:
            self.emit([tup["row"], count])


class Journal(Sink):
    def __init__(self, path: str) -> None:
        self.path = path

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        with open(self.path, "a") as file:
            file.write(f"\n{json.dumps([time.monotonic(), batch, [tup.values for tup in tups]])}")


def topology(keys: int, journal: str, tasks: int, budget_mb: int) -> Topology:
    builder = TopologyBuilder("moving", {"topology.workers": tasks, "topology.state.memory.mb": budget_mb})
    builder.set_spout("keys", Keys(keys))
    builder.set_bolt("count", Count(keys), parallelism=tasks).fields_grouping("keys", ["key"])
    builder.set_bolt("journal", Journal(journal)).global_grouping("count")
    return builder.create_topology()
