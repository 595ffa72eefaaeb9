"""The smallest DRPC function."""

from rainband import Bolt, Topology, Tuple
from rainband.drpc import LinearDRPCTopologyBuilder


class Echo(Bolt):
    outputs = ("id", "result")

    def execute(self, tup: Tuple) -> None:
        self.emit(tup.values)


def topology(server: str) -> Topology:
    builder = LinearDRPCTopologyBuilder("echo")
    builder.add_bolt(Echo())
    return builder.create_topology(server)
