"""The topologies of changes.zip: SQL over rows that change, and patterns, holds and lookups. Their state is on disk.

They read the orders of shop_job.py, and the sample is made in the same way as that one.
"""

import shop_job as shop

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.patterns import Pattern
from rainband.sinks import SqlSink
from rainband.sql import Query
from rainband.streams import StreamBuilder

NAMES = ("changes", "patterns", "holds")
CONFIG = {**shop.CONFIG, "topology.state.memory.mb": 16}

# Each order replaces or deletes one of 17 items, so some rows of the first half are still there at the end.
SCRIPT = """
SET 'topology.state.memory.mb' = 16;
CREATE TABLE items (
  item BIGINT PRIMARY KEY, name TEXT, second BIGINT, cents BIGINT, placed AS to_timestamp(second),
  WATERMARK FOR placed AS placed
) WITH ({source}, delete_if = {{'gone': 1}},
  query = 'SELECT *, second % 17 AS item, cents % 5 = 0 AND cents > 0 AS gone FROM orders'
);
CREATE TABLE orders (
  id BIGINT, name TEXT, second BIGINT, cents BIGINT, placed AS to_timestamp(second), WATERMARK FOR placed AS placed
) WITH ({source}, query = 'SELECT * FROM orders');
CREATE TABLE changes_totals (name TEXT PRIMARY KEY, cents BIGINT, least BIGINT, mean DOUBLE) WITH ({sink});
CREATE TABLE changes_medians (name TEXT PRIMARY KEY, cents DOUBLE) WITH ({sink});
CREATE TABLE changes_top (item BIGINT PRIMARY KEY, cents BIGINT) WITH ({sink});
CREATE TABLE changes_pairs (a BIGINT, b BIGINT, PRIMARY KEY (a, b)) WITH ({sink});
CREATE TABLE changes_cheap (item BIGINT PRIMARY KEY) WITH ({sink});
CREATE TABLE changes_running (id BIGINT, cents BIGINT) WITH ({sink});
CREATE TABLE changes_prices (id BIGINT, cents BIGINT) WITH ({sink});

INSERT INTO changes_totals SELECT name, sum(cents), min(cents), avg(cents) FROM items GROUP BY name;
INSERT INTO changes_medians SELECT name, median(cents) FROM items GROUP BY name;
INSERT INTO changes_top SELECT item, cents FROM items ORDER BY cents LIMIT 3;
INSERT INTO changes_pairs SELECT a.item, b.item FROM items a JOIN items b ON a.name = b.name AND a.item < b.item;
INSERT INTO changes_cheap SELECT item FROM items WHERE cents < (SELECT avg(cents) FROM items);
INSERT INTO changes_running SELECT id, sum(cents) OVER (PARTITION BY name ORDER BY placed) FROM orders;
INSERT INTO changes_prices SELECT o.id, i.cents FROM orders o ASOF JOIN items i
  ON (o.second + 7) % 17 = i.item AND o.placed >= i.placed;
""".format(
    source="connector = 'sql', secret = 'database', growing = 'id', poll_s = 0.1, batch_s = 0.1, idle_s = 1000000000",
    sink="connector = 'sqlite', secret = 'database'",
)


def changes():
    return Query(SCRIPT).topology("changes")


def is_odd(order):
    return not shop.is_even(order)


def is_last(order):
    return order.name == "last"


def ids_of(match):
    return repr([order.id for step in match.elements.values() for order in step])


def patterns():
    builder = StreamBuilder("patterns", config=CONFIG)
    keyed = builder.source(shop.orders()).key_by("name")
    results = {
        "loop": Pattern("even", shop.is_even, times=(3, None)).then("odd", is_odd),
        "absence": Pattern("odd", is_odd).without(is_last),
    }
    for name, pattern in results.items():
        matches = keyed.match(pattern, within_s=20, lateness_s=0, overlap=True, name=name)
        matches.map(ids_of, name=f"{name}-text").to(f"{name}-table", SqlSink(f"patterns_{name}", secret="database"))
    return builder.create_topology()


class Delay(rb.StatefulBolt):
    """Keeps orders for 20 seconds of event time. Without its holds, they would be late for the windows that follow."""

    outputs = ("name",)
    lateness_s = 0

    def execute(self, order):
        self.hold_watermark(order.time, str(order["id"]))
        self.set_timer(order.time + 20, str(order["id"]))

    def on_timer(self, at, name):
        self.emit(self.key, time=at - 20)
        self.release_watermark(name)


def holds():
    builder = rb.TopologyBuilder("holds", config=CONFIG)
    builder.set_spout("orders", shop.orders())
    builder.set_bolt("delay", Delay(), parallelism=3).fields_grouping("orders", ["name"])
    builder.set_bolt("windows", shop.PerWindow(), parallelism=2).fields_grouping("delay", ["name"])
    builder.set_bolt("table", SqlSink("holds_windows", secret="database")).global_grouping("windows")
    return builder.create_topology()


def write_samples(work, target):
    sample = shop.begin_sample(work)
    with shop.cluster_of(sample, corrected="no") as client:
        for name in NAMES:
            client.submit(load_topology(__file__, name))
        shop.save(client, sample, NAMES)
    shop.finish_sample(sample, NAMES, target / "changes")
