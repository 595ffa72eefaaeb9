"""The topologies of waiting.zip: a bolt whose rows wait to be sorted, and SQL with narrow rows and with stored pairs.

They read the orders of shop_job.py, and the sample is made in the same way as that one.
"""

import sqlite3
from contextlib import closing

import shop_job as shop

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.sql import Query

NAMES = ("numbered", "regions")

# The comma join has stored the pairs that WHERE rejects too. Later orders change each total, and so take them back.
SCRIPT = """
CREATE TABLE orders (
  id BIGINT, name TEXT, second BIGINT, cents BIGINT, placed AS to_timestamp(second), WATERMARK FOR placed AS placed
) WITH (
  connector = 'sql', secret = 'database', query = 'SELECT * FROM orders', growing = 'id', poll_s = 0.1,
  batch_s = 0.1, idle_s = 1000000000
);
CREATE TABLE homes (name TEXT, region TEXT) WITH ({database});
CREATE TABLE regions_totals (region TEXT PRIMARY KEY, cents BIGINT) WITH ({database});
CREATE TABLE regions_kinds (name TEXT PRIMARY KEY, kinds BIGINT, tens BIGINT, rests BIGINT, least BIGINT)
  WITH ({database});

INSERT INTO regions_totals SELECT h.region, sum(t.cents)
  FROM (SELECT name, sum(cents) AS cents FROM orders GROUP BY name) t, homes h WHERE t.name = h.name GROUP BY h.region;
INSERT INTO regions_kinds SELECT name, count(DISTINCT cents % 7), count(DISTINCT second // 10),
  sum(DISTINCT cents % 11), min(cents) FROM orders GROUP BY name;
""".format(database="connector = 'sqlite', secret = 'database'")


def regions():
    return Query(SCRIPT).topology("regions")


class Number(rb.StatefulBolt):
    outputs = ("name", "id", "place")
    in_order = True
    lateness_s = 6
    count = rb.State(0)

    def execute(self, order):
        self.count += 1
        self.emit([order["name"], order["id"], self.count])


def numbered():
    builder = rb.TopologyBuilder("numbered", config=shop.CONFIG)
    builder.set_spout("orders", shop.orders())
    builder.set_bolt("number", Number(), parallelism=2).fields_grouping("orders", ["name"])
    builder.set_bolt("table", SqlSink("numbered_places", secret="database")).global_grouping("number")
    return builder.create_topology()


def write_samples(work, target):
    sample = shop.begin_sample(work)
    with closing(sqlite3.connect(sample / "shop.db")) as database, database:
        database.execute("CREATE TABLE homes (name TEXT, region TEXT)")
        database.execute("INSERT INTO homes VALUES ('user-0', 'north'), ('user-1', 'north'), ('user-2', 'south')")
    with shop.cluster_of(sample, corrected="no") as client:
        for name in NAMES:
            client.submit(load_topology(__file__, name))
        shop.save(client, sample, NAMES)
    assert 0 < len(shop.results(sample, "numbered")["numbered_places"]) < len(shop.FIRST)
    shop.finish_sample(sample, NAMES, target / "waiting")
