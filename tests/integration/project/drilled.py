"""The topologies of the restore drill. Each reads the same file of scores, and writes to PostgreSQL."""

from __future__ import annotations

from rainband import State, StatefulBolt, Topology, TopologyBuilder, Tuple
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder

FIELDS = ["id", "player", "points"]


class Balance(StatefulBolt):
    outputs = ("id", "player", "balance")
    balance = State(0)

    def execute(self, tup: Tuple) -> None:
        self.balance += tup["points"]
        self.emit([tup["id"], tup["player"], self.balance])


def classes(scores: str, url: str, suffix: str) -> Topology:
    """Its table has no key, so it shows each row that is written twice."""
    builder = TopologyBuilder("classes", config={"topology.workers": 2})
    builder.set_spout("scores", FileSpout(scores, outputs=FIELDS, follow=True))
    builder.set_bolt("balance", Balance(), parallelism=2).fields_grouping("scores", ["player"])
    builder.set_bolt("store", SqlSink(f"ledger{suffix}", url=url), parallelism=2).shuffle_grouping("balance")
    return builder.create_topology()


def streams(scores: str, url: str, suffix: str) -> Topology:
    builder = StreamBuilder("streams", config={"topology.state.memory.mb": 1})
    rows = builder.source(FileSpout(scores, outputs=FIELDS, follow=True), name="scores")
    rows.key_by("player").count().to("store", SqlSink(f"games{suffix}", url=url, key=["key"]))
    return builder.create_topology()


def sql(scores: str, url: str, suffix: str) -> Topology:
    script = f"""
        CREATE TABLE scores (id BIGINT, player TEXT, points BIGINT)
        WITH (connector = 'file', path = '{scores}', follow = true);
        CREATE TABLE best{suffix} (player TEXT PRIMARY KEY, points BIGINT)
        WITH (connector = 'postgres', url = '{url}', owns_table = true);
        INSERT INTO best{suffix} SELECT player, sum(points) FROM scores GROUP BY player ORDER BY 2 DESC, 1 LIMIT 3;
    """
    return Query(script).topology("sql")
