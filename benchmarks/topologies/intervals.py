"""Counts keys at a steady rate, after each has come once. A sink notes how long ago each of its rows was emitted."""

from __future__ import annotations

import time
from collections.abc import Sequence

from rainband import ReliableSpout, Sink, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple

AT_ONCE = 10
RATE = 1000


class Keys(ReliableSpout):
    outputs = ("key", "row", "at")

    def __init__(self, keys: int) -> None:
        self.keys, self.row = keys, 0

    def open(self, context: TopologyContext) -> None:
        self.began = 0.0

    def next_tuple(self) -> None:
        now = time.monotonic()
        if self.row <= self.keys:
            self.began = now
        if now >= self.began + (self.row - self.keys) / RATE:
            for row in range(self.row, self.row + AT_ONCE):
                self.emit([row % self.keys, row, now], message_id=row)
            self.row += AT_ONCE

    def position(self) -> int:
        return self.row

    def seek(self, row: int) -> None:
        self.row = row


class Count(StatefulBolt):
    outputs = ("row", "count", "at")
    count = State("0")

    def execute(self, tup: Tuple) -> None:
        count = int(self.count) + 1
        self.count = str(count).ljust(100)
        if count > 1:
            self.emit([tup["row"], count, tup["at"]])


class Delays(Sink):
    def __init__(self, path: str) -> None:
        self.path = path

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        now = time.monotonic()
        with open(self.path, "a") as file:
            file.writelines([f"{tup['row']} {tup['count']} {now - tup['at']}\n" for tup in tups])


def topology(keys: int, delays: str) -> Topology:
    builder = TopologyBuilder("intervals")
    builder.set_spout("keys", Keys(keys))
    builder.set_bolt("count", Count()).fields_grouping("keys", ["key"])
    builder.set_bolt("delays", Delays(delays)).global_grouping("count")
    return builder.create_topology()
