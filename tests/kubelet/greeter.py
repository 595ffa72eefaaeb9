"""A bolt that prints a variable of its pod, and exceeds the pod's memory limit when a file tells it to."""

import os
import time
from pathlib import Path

from rainband import Bolt, Spout, TopologyBuilder

TRIGGER = Path("/tmp/exceed-the-limit")


class Ticks(Spout):
    outputs = ("at",)
    due = 0.0

    def next_tuple(self):
        if time.monotonic() >= self.due:
            self.due = time.monotonic() + 1
            self.emit([self.due], message_id=None)


class Greet(Bolt):
    def execute(self, tup):
        print(f"the region is {os.environ.get('SHOP_REGION')}", flush=True)
        if TRIGGER.exists():
            TRIGGER.unlink()
            self.ballast = [b"x" * 10_000_000 for _ in range(200)]


def topology():
    builder = TopologyBuilder("greeter", config={"topology.spout.wait.ms": 100})
    builder.set_spout("ticks", Ticks())
    builder.set_bolt("greet", Greet()).shuffle_grouping("ticks")
    return builder.create_topology()
