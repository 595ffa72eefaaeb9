"""A count of 100 bytes per key. First each key comes once. While the file `gate` exists, keys follow Zipf's law."""

from __future__ import annotations

import os

from rainband import ReliableSpout, State, StatefulBolt, Topology, TopologyBuilder, Tuple

AT_ONCE = 100
GOLDEN = 0.6180339887498949
PRIME = 1_000_000_007


def key_of(row: int, keys: int) -> int:
    """The rank of a key has a probability of about 1 / rank. Neighbouring ranks are far apart on disk."""
    return row if row < keys else int(keys ** (row * GOLDEN % 1.0)) * PRIME % keys


class Keys(ReliableSpout):
    outputs = ("key",)

    def __init__(self, keys: int, gate: str) -> None:
        self.keys, self.gate, self.row = keys, gate, 0

    def next_tuple(self) -> None:
        if self.row < self.keys or os.path.exists(self.gate):
            for row in range(self.row, self.row + AT_ONCE):
                self.emit([key_of(row, self.keys)], message_id=row)
            self.row += AT_ONCE
            self.emit([-1], message_id=-self.row)  # its count tells how far this spout has come

    def position(self) -> int:
        return self.row

    def seek(self, row: int) -> None:
        self.row = row


class Count(StatefulBolt):
    count = State("0")

    def execute(self, tup: Tuple) -> None:
        self.count = str(int(self.count) + 1).ljust(100)


def topology(keys: int, gate: str) -> Topology:
    builder = TopologyBuilder("large-state")
    builder.set_spout("keys", Keys(keys, gate))
    builder.set_bolt("count", Count()).fields_grouping("keys", ["key"])
    return builder.create_topology()
