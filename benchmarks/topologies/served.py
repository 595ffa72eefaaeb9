"""Cards whose payments arrive as a trickle or as an endless backlog, and which serve a read and a change."""

from __future__ import annotations

from typing import Any

from rainband import State, StatefulBolt, Topology, TopologyBuilder, Tuple
from rainband.drpc import serve
from rainband.sources import GeneratedSpout

CARDS = [f"card-{number}" for number in range(1000)]


class Card(StatefulBolt):
    payments = State(0)
    reserved = State(0)

    def execute(self, payment: Tuple) -> None:
        self.payments += 1

    @serve
    def score(self, attempt: dict[str, Any]) -> dict[str, Any]:
        return {"card": attempt["card"], "payments": self.payments + 1}

    @serve(once="id")
    def reserve(self, attempt: dict[str, Any]) -> dict[str, Any]:
        self.reserved += 1
        return {"card": attempt["card"], "reserved": self.reserved}


def topology(load: str) -> Topology:
    """`load` is "trickle" or "backlog"."""
    builder = TopologyBuilder("served")
    rate = 100 if load == "trickle" else None
    builder.set_spout("payments", GeneratedSpout(outputs=["card"], choices={"card": CARDS}, rate=rate, rows=10**12))
    builder.set_bolt("card", Card(), parallelism=2).fields_grouping("payments", ["card"])
    return builder.create_topology()
