"""Statistics of players, kept on disk, which a web application asks for while the games go on.

    rainband up
    rainband submit examples/player_stats.py
    curl localhost:6680/api/topologies/players/state --oauth2-bearer TOKEN -H 'content-type: application/json' \\
        -d '{"component": "stats", "keys": [["player-7"]]}'
    rainband state players stats --all
"""

from random import Random

from rainband import State, StatefulBolt, TopologyBuilder, Tuple
from rainband.sources import IterableSpout

dice = Random(7)
GAMES = [{"player": f"player-{dice.randrange(500)}", "points": dice.randrange(100)} for _ in range(3000)]


class Stats(StatefulBolt):
    games = State(0)
    points = State(0)
    best = State(0)

    def execute(self, game: Tuple) -> None:
        self.games += 1
        self.points += game["points"]
        self.best = max(self.best, game["points"])


# With a budget, each worker keeps only that much state in memory, and the rest on disk.
builder = TopologyBuilder("players", config={"topology.state.memory.mb": 64})
builder.set_spout("games", IterableSpout(GAMES))
builder.set_bolt("stats", Stats(), parallelism=2).fields_grouping("games", ["player"])
topology = builder.create_topology()
