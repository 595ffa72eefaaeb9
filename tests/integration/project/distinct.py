"""A DRPC function that counts different words, and raises on one."""

from rainband import Bolt
from rainband.drpc import BatchBolt, LinearDRPCTopologyBuilder


class Split(Bolt):
    outputs = ("id", "word")

    def execute(self, tup):
        for word in tup["args"].split():
            self.emit([tup["id"], word])


class Distinct(BatchBolt):
    outputs = ("id", "count")

    def __init__(self):
        self.words = set()

    def execute(self, tup):
        assert tup["word"] != "poison", "poison"
        self.words.add(tup["word"])

    def finish_batch(self):
        self.emit([self.id, len(self.words)])


class Total(BatchBolt):
    outputs = ("id", "result")
    total = 0

    def execute(self, tup):
        self.total += tup["count"]

    def finish_batch(self):
        self.emit([self.id, self.total])


def topology(server):
    builder = LinearDRPCTopologyBuilder("distinct")
    builder.add_bolt(Split(), parallelism=2)
    builder.add_bolt(Distinct(), parallelism=6).fields_grouping(["id", "word"])
    builder.add_bolt(Total(), parallelism=3).fields_grouping(["id"])
    return builder.create_topology(server)
