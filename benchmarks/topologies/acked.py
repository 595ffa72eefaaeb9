"""A spout with `ack`, a stateful bolt and a sink, all of which do as little as they can."""

from __future__ import annotations

from collections.abc import Sequence

from rainband import Sink, Spout, State, StatefulBolt, Topology, TopologyBuilder, Tuple


class Numbers(Spout):
    outputs = ("key",)

    def __init__(self, rows: int) -> None:
        self.left = rows
        self.acked = 0

    def next_tuple(self) -> None:
        self.left -= 1
        self.emit([self.left % 1000], message_id=self.left)
        if not self.left:
            self.finish()

    def ack(self, message_id: int) -> None:
        self.acked += 1


class Count(StatefulBolt):
    outputs = ("key", "count")
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1
        self.emit([tup["key"], self.count])


class Discard(Sink):
    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        pass


def topology(mode: str, workers: int, rows: int) -> Topology:
    builder = TopologyBuilder("acked", {"topology.workers": workers})
    builder.set_spout("numbers", Numbers(rows), config={"topology.spout.ack": mode})
    builder.set_bolt("count", Count(), workers).fields_grouping("numbers", ["key"])
    builder.set_bolt("discard", Discard(), workers).fields_grouping("count", ["key"])
    return builder.create_topology()
