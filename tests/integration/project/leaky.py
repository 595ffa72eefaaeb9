"""A bolt with state that takes 200 MB at one row, and keeps them. It does so in the first process only."""

from pathlib import Path

from rainband import State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout

LEAKED = []


class Count(StatefulBolt):
    count = State(0)

    def __init__(self, marker):
        self.marker = Path(marker)

    def execute(self, tup):
        if tup["number"] == 50 and not self.marker.exists():
            self.marker.touch()
            LEAKED.append(b"x" * (200 << 20))
        self.count += 1


def topology(name, reserved_mb, folder):
    rows = [{"key": "a", "number": number} for number in range(100)]
    builder = TopologyBuilder(name)
    builder.set_spout("rows", IterableSpout(rows, outputs=["key", "number"]))
    builder.set_bolt("count", Count(f"{folder}/{name}"), memory_mb=int(reserved_mb)).fields_grouping("rows", ["key"])
    return builder.create_topology()
