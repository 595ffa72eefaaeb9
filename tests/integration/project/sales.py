"""Sales per shop and minute. One of the shops is silent now and then, and event time waits for it."""

from __future__ import annotations

import random
import time
from collections.abc import Collection

from rainband import ReliableSpout, State, TopologyBuilder, TopologyContext, Tumbling, Tuple, Window, WindowedBolt
from rainband.topology.graph import Topology

SHOPS = ("berlin", "lisbon", "oslo")
ROWS_PER_S = 100


class Sales(ReliableSpout):
    """`oslo` sells nothing for `silent_s` of every minute."""

    outputs = ("shop", "article", "price", "at")
    event_time = "at"
    idle_s = 1

    def __init__(self, silent_s: float) -> None:
        self.silent_s = silent_s

    def open(self, context: TopologyContext) -> None:
        self.dice = random.Random(context.task_id)
        self.number = 0
        self.due = 0.0

    def unread(self) -> Collection[str]:
        return SHOPS

    def next_tuple(self) -> None:
        now = time.time()
        if now < self.due:
            return
        self.due = now + 1 / ROWS_PER_S
        shop = self.dice.choice(SHOPS)
        if shop == "oslo" and self.number > 100 and now % 60 < self.silent_s:
            return
        self.number += 1
        article = f"article-{self.dice.randrange(20_000)}"
        self.emit([shop, article, self.dice.randrange(1, 100), now], message_id=self.number, partition=shop)


class Revenue(WindowedBolt):
    """What each article has brought in within ten seconds."""

    outputs = ("article", "revenue")
    window = Tumbling(10)
    lateness_s = 1
    revenue = State(0)

    def execute(self, sale: Tuple) -> None:
        self.revenue += sale["price"]

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, self.revenue])


class Best(WindowedBolt):
    """The article that has brought in most."""

    outputs = ("article", "revenue")
    window = Tumbling(10)
    lateness_s = 0

    def execute_window(self, window: Window) -> None:
        best = max(window.tuples, key=lambda sale: (sale["revenue"], sale["article"]))
        self.emit(best.values)


def topology(name: str = "sales", workers: int = 2, silent_s: float = 60.0) -> Topology:
    """With 60 seconds of silence in every minute, event time never moves."""
    config = {"topology.workers": workers, "topology.max.spout.pending": 500}
    builder = TopologyBuilder(name, config=config)
    builder.set_spout("sales", Sales(silent_s))
    builder.set_bolt("revenue", Revenue(), parallelism=2).fields_grouping("sales", ["article"])
    builder.set_bolt("best", Best()).global_grouping("revenue")
    return builder.create_topology()
