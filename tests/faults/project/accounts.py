"""Counts the rows of each customer. It has no sink, and its source names them by number."""

from rainband import Bolt, State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout


def name_customer(number):
    return f"customer-{number}@example.com"


class Name(Bolt):
    outputs = ("customer", "row")

    def execute(self, tup):
        self.emit([name_customer(tup[0] % 10), tup[0]])


class Account(StatefulBolt):
    rows = State(0)
    max_retries = 0

    def execute(self, tup):
        if tup["row"] >= 200:
            raise ValueError("a bad row")
        self.rows += 1


def topology(name, config):
    builder = TopologyBuilder(name, {"topology.workers": 2, "topology.dead.letters.max.bytes": 1000, **config})
    builder.set_spout("rows", IterableSpout([(row,) for row in range(240)], outputs=["row"]))
    builder.set_bolt("name", Name()).shuffle_grouping("rows")
    builder.set_bolt("account", Account(), 2).fields_grouping("name", ["customer"])
    return builder.create_topology()


class Summarize(Bolt):
    """Emits rows that no spout could replay, so their dead letters go straight to the host's files."""

    outputs = ("row",)
    has_rows = False

    def execute(self, tup):
        self.has_rows = True

    def on_end(self):
        for row in range(5 * self.has_rows):
            self.emit([row])


class Refuse(Bolt):
    def execute(self, tup):
        raise ValueError("a bad row")


def stateless_topology(name):
    builder = TopologyBuilder(name)
    builder.set_spout("rows", IterableSpout([(0,)], outputs=["row"]))
    builder.set_bolt("summarize", Summarize()).shuffle_grouping("rows")
    builder.set_bolt("refuse", Refuse()).shuffle_grouping("summarize")
    return builder.create_topology()
