"""Counts the games of players, which arrive at a steady rate."""

from __future__ import annotations

import time

from rainband import Spout, State, StatefulBolt, Topology, TopologyBuilder, TopologyContext, Tuple


class Games(Spout):
    """The players take turns. With a `rate` of 0, it emits as fast as it may."""

    outputs = ("player",)

    def __init__(self, players: int, rate: int) -> None:
        self.players, self.rate, self.emitted = players, rate, 0

    def open(self, context: TopologyContext) -> None:
        self.began = time.monotonic()

    def next_tuple(self) -> None:
        if not self.rate or self.emitted < (time.monotonic() - self.began) * self.rate:
            self.emit([self.emitted % self.players], message_id=None)
            self.emitted += 1


class Stats(StatefulBolt):
    games = State(0)
    number = State(-1)

    def execute(self, game: Tuple) -> None:
        self.games += 1
        self.number = game["player"]


def topology(players: str, rate: str) -> Topology:
    builder = TopologyBuilder("players")
    builder.set_spout("games", Games(int(players), int(rate)))
    builder.set_bolt("stats", Stats(), 2).fields_grouping("games", ["player"])
    return builder.create_topology()
