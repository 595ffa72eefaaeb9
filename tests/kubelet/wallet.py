"""A bolt whose state changes only through a served function."""

from rainband import Spout, State, StatefulBolt, TopologyBuilder
from rainband.drpc import serve


class NoPayments(Spout):
    outputs = ("card",)

    def next_tuple(self):
        pass


class Wallet(StatefulBolt):
    total = State(0)

    def execute(self, tup):
        pass

    @serve(once="id")
    def spend(self, request):
        self.total += request["cents"]
        return self.total


def topology():
    builder = TopologyBuilder("wallet", config={"topology.spout.wait.ms": 100})
    builder.set_spout("payments", NoPayments())
    builder.set_bolt("wallet", Wallet()).fields_grouping("payments", ["card"])
    return builder.create_topology()
