"""A web shop whose orders wait for one slow bolt, and in which a page is missing now and then."""

from __future__ import annotations

import random
import time
from itertools import count

from rainband import Bolt, Spout, TopologyBuilder, TopologyContext, Tuple
from rainband.topology.graph import Topology


class Orders(Spout):
    outputs = ("customer", "page")

    def open(self, context: TopologyContext) -> None:
        self.numbers = count()
        self.dice = random.Random(7)
        self.lag = context.gauge("lag")

    def next_tuple(self) -> None:
        number = next(self.numbers)
        self.lag.set(max(0, 200_000 - number))
        customer = "bot-17" if self.dice.random() < 0.6 else f"customer-{self.dice.randrange(5000)}"
        self.emit([customer, self.dice.randrange(400)], message_id=number)


class Step(Bolt):
    """Takes `call_s` for a tuple, and hands it on."""

    outputs = ("customer", "page")

    def __init__(self, call_s: float = 0.0, missing: int = -1) -> None:
        self.call_s = call_s
        self.missing = missing

    def execute(self, tup: Tuple) -> None:
        if self.call_s:
            time.sleep(self.call_s)
        if tup["page"] == self.missing:
            raise LookupError(f"there is no page {self.missing}")
        self.emit([tup["customer"], tup["page"]])


def topology(name: str = "shop", workers: int = 2) -> Topology:
    """`fraud-score` is slow, and gets most of its tuples for one customer."""
    builder = TopologyBuilder(name, config={"topology.workers": workers})
    builder.set_spout("orders", Orders())
    builder.set_bolt("parse", Step(), parallelism=2).shuffle_grouping("orders")
    builder.set_bolt("prices", Step(missing=13)).shuffle_grouping("parse")
    builder.set_bolt("sessions", Step(), parallelism=2).fields_grouping("parse", ["customer"])
    fraud = builder.set_bolt("fraud-score", Step(call_s=0.005), parallelism=2, tasks=4)
    fraud.fields_grouping("prices", ["customer"]).fields_grouping("sessions", ["customer"])
    builder.set_bolt("alerts", Step()).shuffle_grouping("fraud-score")
    builder.set_bolt("report", Step()).global_grouping("sessions")
    return builder.create_topology()
