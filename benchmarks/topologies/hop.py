"""Arrays go from one worker to another. Each side writes the CPU time of its process for the timed ones to a file."""

from __future__ import annotations

import time
from pathlib import Path

import numpy as np

from rainband import Bolt, Spout, Topology, TopologyBuilder, TopologyContext, Tuple

WARM_UP = 50


class Meter:
    def __init__(self, path: Path, count: int) -> None:
        self.path = path
        self.count = count
        self.seen = 0
        self.began = 0.0

    def step(self) -> None:
        self.seen += 1
        if self.seen == WARM_UP:
            self.began = time.process_time()
        elif self.seen == WARM_UP + self.count:
            self.path.write_text(str(time.process_time() - self.began))


class Arrays(Spout):
    outputs = ("value",)

    def __init__(self, meter: Meter, size: int, in_dict: bool) -> None:
        self.meter = meter
        self.size = size
        self.in_dict = in_dict

    def open(self, context: TopologyContext) -> None:
        array = np.ones(self.size // 4, np.float32)
        self.value = {"camera": "door", "frame": array} if self.in_dict else array

    def next_tuple(self) -> None:
        self.emit([self.value], message_id=self.meter.seen)
        self.meter.step()
        if self.meter.seen == 2 * WARM_UP + self.meter.count:
            self.finish()


class Receive(Bolt):
    def __init__(self, meter: Meter) -> None:
        self.meter = meter

    def execute(self, tup: Tuple) -> None:
        self.meter.step()


def topology(directory: str, size: str, count: str, form: str) -> Topology:
    builder = TopologyBuilder("hop", config={"topology.workers": 2})
    builder.set_spout("arrays", Arrays(Meter(Path(directory, "sender"), int(count)), int(size), form == "dict"))
    builder.set_bolt("receive", Receive(Meter(Path(directory, "receiver"), int(count)))).global_grouping("arrays")
    return builder.create_topology()
