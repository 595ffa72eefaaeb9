"""Orders as nested dicts through two bolts. The last one notes the CPU time of its process per row."""

from __future__ import annotations

import time
from pathlib import Path

from rainband import Bolt, Spout, Topology, TopologyBuilder, Tuple

ROWS = 200_000


class Orders(Spout):
    outputs = ("order",)
    n = 0

    def next_tuple(self) -> None:
        self.n = n = self.n + 1
        items = [{"sku": "tea", "n": 1, "cents": n}, {"sku": "rice", "n": 2, "cents": 150}]
        self.emit([{"id": n, "address": {"city": "Rome", "zip": "00100"}, "items": items}], message_id=n)
        if n == ROWS:
            self.finish()


class ByCity(Bolt):
    outputs = ("city", "order")

    def execute(self, tup: Tuple) -> None:
        order = tup["order"]
        self.emit([order["address"]["city"], order])


class Meter(Bolt):
    began = 0.0

    def __init__(self, result: Path) -> None:
        self.result = result

    def execute(self, tup: Tuple) -> None:
        n = tup["order"]["id"]
        if n == 1:
            self.began = time.process_time()
        elif n == ROWS:
            self.result.write_text(str((time.process_time() - self.began) * 1e6 / ROWS))


def build(result: Path) -> Topology:
    builder = TopologyBuilder("nested")
    builder.set_spout("orders", Orders())
    builder.set_bolt("by-city", ByCity()).shuffle_grouping("orders")
    builder.set_bolt("meter", Meter(result)).fields_grouping("by-city", ["city"])
    return builder.create_topology()
