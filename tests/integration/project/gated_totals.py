"""Sums by key in a table. The spout reads only as far as the file `limit` allows."""

from __future__ import annotations

from pathlib import Path

from rainband import ReliableSpout, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple
from rainband.sinks import SqlSink


class Numbers(ReliableSpout):
    outputs = ("key", "n")

    def __init__(self, directory: str) -> None:
        self.directory = directory

    def open(self, context: TopologyContext) -> None:
        self.n = 0

    def next_tuple(self) -> None:
        if self.n < int(Path(self.directory, "limit").read_text() or 0):
            with Path(self.directory, "read").open("a") as read:
                read.write(f"{self.n}\n")
            self.emit([self.n % 10, self.n], message_id=self.n)
            self.n += 1

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position


class Sum(StatefulBolt):
    outputs = ("key", "total")
    total = State(0)

    def execute(self, tup: Tuple) -> None:
        self.total += tup["n"]
        self.emit([tup["key"], self.total])


def topology(directory: str) -> Topology:
    builder = TopologyBuilder("totals", config={"topology.workers": 2, "topology.checkpoint.interval.secs": 0.25})
    builder.set_spout("numbers", Numbers(directory))
    builder.set_bolt("sum", Sum(), parallelism=2).fields_grouping("numbers", ["key"])
    store = SqlSink("totals", url=f"sqlite:///{directory}/totals.db", key=["key"])
    builder.set_bolt("store", store).global_grouping("sum")
    return builder.create_topology()
