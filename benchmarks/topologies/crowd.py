"""A small stateful topology, for a cluster whose supervisors are only simulated."""

from __future__ import annotations

import first

from rainband import State, StatefulBolt, Topology, TopologyBuilder, Tuple


class Count(StatefulBolt):
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1


def topology() -> Topology:
    builder = TopologyBuilder("crowd")
    builder.set_spout("idle", first.Idle(), parallelism=2)
    builder.set_bolt("count", Count(), parallelism=4).fields_grouping("idle", first.Idle.outputs)
    return builder.create_topology()
