"""Numbers, of which one kills the process that executes it."""

from __future__ import annotations

import os
import signal

from rainband import Bolt, ReliableSpout, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple
from rainband.sinks import SqlSink

ROWS, DEADLY = 500, 321


class Numbers(ReliableSpout):
    outputs = ("n",)

    def open(self, context: TopologyContext) -> None:
        self.n = 0

    def next_tuple(self) -> None:
        if self.n == ROWS:
            self.finish()
            return
        self.emit([self.n], message_id=self.n)
        self.n += 1

    def position(self) -> int:
        return self.n

    def seek(self, position: int) -> None:
        self.n = position


class Fragile(Bolt):
    outputs = ("n",)

    def execute(self, tup: Tuple) -> None:
        if tup["n"] == DEADLY:
            os.kill(os.getpid(), signal.SIGSEGV)
        self.emit([tup["n"]])


class Count(StatefulBolt):
    outputs = ("name", "count")
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1
        self.emit([tup.component, self.count])


def topology(url: str) -> Topology:
    builder = TopologyBuilder("deadly", config={"topology.checkpoint.interval.secs": 0.2})
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("fragile", Fragile()).shuffle_grouping("numbers")
    builder.set_bolt("count", Count()).global_grouping("fragile")
    builder.set_bolt("store", SqlSink("counts", url=url, key=["name"])).global_grouping("count")
    builder.set_bolt("letters", SqlSink("letters", url=url)).global_grouping("fragile", stream="dead_letters")
    return builder.create_topology()


def stateless() -> Topology:
    numbers = Numbers()
    numbers.retry_delay_s = 0.01
    builder = TopologyBuilder("deadly-stateless", config={"topology.workers": 2})
    builder.set_spout("numbers", numbers)
    builder.set_bolt("fragile", Fragile()).shuffle_grouping("numbers")
    return builder.create_topology()
