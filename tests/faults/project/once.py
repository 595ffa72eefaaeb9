"""A bolt whose `prepare` works only once in a process, as when it registers a Prometheus counter."""

import os
import threading

from rainband import State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout

REGISTRY = set()


class Count(StatefulBolt):
    count = State(0)

    def __init__(self, journal):
        self.journal = journal

    def prepare(self, context):
        if "rows_total" in REGISTRY:
            raise ValueError("rows_total is registered already")
        REGISTRY.add("rows_total")
        with open(self.journal, "ab", buffering=0) as file:
            file.write(b".")
            self.start_number = file.tell()

    def cleanup(self):
        if self.start_number == 3 and not os.path.exists(f"{self.journal}.end"):  # it leaves for a new process
            threading.Event().wait()

    def execute(self, tup):
        self.count += 1


def topology(journal):
    builder = TopologyBuilder("once", config={"topology.workers": 2, "topology.checkpoint.interval.secs": 0.2})
    builder.set_spout("keys", IterableSpout(list("abcd" * 100), outputs=["key"]))
    builder.set_bolt("count", Count(journal), parallelism=2).fields_grouping("keys", ["key"])
    return builder.create_topology()
