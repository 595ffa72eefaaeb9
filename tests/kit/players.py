"""A topology with the scores of players, whose state tests ask for."""

from dataclasses import dataclass

from rainband import MapState, State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout


@dataclass(frozen=True)
class Contact:
    email: str
    town: str


class Scores(StatefulBolt):
    points = State(0)
    contact = State(None)
    rounds = MapState()

    def execute(self, tup):
        if tup["points"]:
            self.points += tup["points"]
        else:
            self.contact = Contact(f"{tup['player']}@example.com", "Ulm")
            self.rounds[1, "a"] = {1.5}


def scoring(rows, tasks=3, **settings):
    """`rows` are (player, points). Those without points set the contact."""
    config = {"topology.workers": 2, "topology.checkpoint.interval.secs": 0.2}
    builder = TopologyBuilder(
        "games", config | {f"topology.{name.replace('_', '.')}": one for name, one in settings.items()}
    )
    builder.set_spout("games", IterableSpout(rows, outputs=["player", "points"]))
    builder.set_bolt("scores", Scores(), tasks).fields_grouping("games", ["player"])
    return builder.create_topology()
