"""Two versions of a job whose bolt has two states, one of which has another name in the second."""

from kit import scaled_jobs
from rainband import Bolt, State, StatefulBolt, TopologyBuilder
from rainband.sinks import FileSink


class Sold(StatefulBolt):
    outputs = ("user",)
    sold = State(0)
    cents = State(0)

    def execute(self, tup):
        self.sold += 1
        self.cents += tup["cents"]
        self.emit([tup["user"]])


class Units(StatefulBolt):
    outputs = ("user",)
    units = State(0)
    cents = State(0)

    def execute(self, tup):
        self.units += 1
        self.cents += tup["cents"]
        self.emit([tup["user"]])


class Audit(Bolt):
    def execute(self, tup):
        pass


def topology(folder, count):
    builder = TopologyBuilder("renamed")
    builder.set_spout("rows", scaled_jobs.spout(folder))
    builder.set_bolt("count", count).fields_grouping("rows", ["user"])
    builder.set_bolt("audit", Audit(), tasks=3).shuffle_grouping("rows")
    builder.set_bolt("out", FileSink(folder / "out")).shuffle_grouping("count")
    return builder.create_topology()
