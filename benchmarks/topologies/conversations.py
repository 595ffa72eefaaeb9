"""Rows of 5,000 keys, each with a call of 100 ms: in an async bolt with state, and in one without."""

from __future__ import annotations

import asyncio
from typing import Any

import probe

from rainband import Bolt, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple


class Rows(probe.Source):
    outputs = ("key",)

    def __init__(self, directory: str, keys: list[str]) -> None:
        super().__init__(directory, True)
        self.keys = keys

    def make_rows(self, context: TopologyContext) -> list[list[Any]]:
        return [[key] for key in self.keys]


class Call(Bolt):
    outputs = ("key", "turn")
    call_s = 0.0

    async def execute(self, tup: Tuple) -> None:
        await asyncio.sleep(self.call_s)
        self.emit([tup["key"], 1])


class CallWithState(StatefulBolt):
    outputs = ("key", "turn")
    call_s = 0.0
    turns = State(0)

    async def execute(self, tup: Tuple) -> None:
        turn = self.turns + 1
        await asyncio.sleep(self.call_s)
        self.turns = turn
        self.emit([tup["key"], turn])


def topology(directory: str, kind: str, call_s: str, max_in_flight: str, *keys: str) -> Topology:
    """The spout emits `keys` again and again."""
    bolt = CallWithState() if kind == "stateful" else Call()
    bolt.call_s = float(call_s)
    bolt.max_in_flight = int(max_in_flight)
    builder = TopologyBuilder("conversations")
    builder.set_spout("rows", Rows(directory, list(keys)))
    builder.set_bolt("call", bolt).fields_grouping("rows", ["key"])
    builder.set_bolt("count", probe.Sink(directory)).shuffle_grouping("call")
    return builder.create_topology()
