"""The topologies of tasks.zip: streams with two tasks for each step, and SQL with open sessions and with extremes.

They read the orders of shop_job.py, and the sample is made in the same way as that one.
"""

import shop_job as shop

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.sql import Query
from rainband.streams import StreamBuilder

NAMES = ("tasks", "visits")

# The sessions stay open until the last order. The smallest total grows, so its extreme needs the rows behind it.
SCRIPT = """
CREATE TABLE orders (
  id BIGINT, name TEXT, second BIGINT, cents BIGINT, placed AS to_timestamp(second), WATERMARK FOR placed AS placed
) WITH (
  connector = 'sql', secret = 'database', query = 'SELECT * FROM orders', growing = 'id', poll_s = 0.1,
  batch_s = 0.1, idle_s = 1000000000
);
CREATE TABLE visits_sessions (name TEXT, start DOUBLE, orders BIGINT, cents BIGINT) WITH ({sink});
CREATE TABLE visits_short (part BIGINT, start DOUBLE, orders BIGINT) WITH ({sink});
CREATE TABLE visits_buyers (name TEXT PRIMARY KEY, kinds BIGINT, least BIGINT, most BIGINT) WITH ({sink});
CREATE TABLE visits_filtered (odd BIGINT PRIMARY KEY, buyers BIGINT, early BIGINT, kinds BIGINT, least BIGINT)
  WITH ({sink});
CREATE TABLE visits_extremes (id BIGINT PRIMARY KEY, least BIGINT, most BIGINT) WITH ({sink});

INSERT INTO visits_sessions SELECT name, epoch(window_start), count(*), sum(cents)
  FROM SESSION(orders, placed, INTERVAL 60 SECOND) GROUP BY name, window_start;
INSERT INTO visits_short SELECT second // 4 % 3 AS part, epoch(window_start), count(*)
  FROM SESSION(orders, placed, INTERVAL 3 SECOND) GROUP BY part, window_start;
INSERT INTO visits_buyers SELECT name, count(DISTINCT cents % 7), min(cents), max(cents) FROM orders GROUP BY name;
INSERT INTO visits_filtered SELECT second % 2, count(DISTINCT name), count(DISTINCT name) FILTER (second < 3),
  count(DISTINCT cents % 11), min(second) FROM orders GROUP BY second % 2;
INSERT INTO visits_extremes SELECT 1, min(total), max(total)
  FROM (SELECT name, sum(cents) AS total FROM orders WHERE cents > 0 GROUP BY name);
""".format(sink="connector = 'sqlite', secret = 'database'")


def visits():
    return Query(SCRIPT).topology("visits", parallelism=2)


def in_mills(order):
    return shop.Order(order.id, order.name, order.second, order.cents * 10)


def add_cents(total, order):
    return total + order.cents, (order.id, total + order.cents)


def with_sorted_id(ids, order):
    return sorted([*ids, order.id])


def tasks():
    builder = StreamBuilder("tasks", config=shop.CONFIG, parallelism=2)
    source = builder.source(shop.orders())
    keyed = source.map(in_mills).key_by("name")
    results = {
        "first": source.key_by("name").first(),
        "running": source.map(in_mills).key_by("name").map_with_state(add_cents, 0),
        "ids": keyed.window(rb.Tumbling(12), lateness_s=0).aggregate(list, with_sorted_id, ordered=False),
        "sums": keyed.window(rb.Sliding(12, every_s=6), lateness_s=0).sum("cents"),
    }
    for name, stream in results.items():
        stream.map(repr).to(f"{name}-table", SqlSink(f"tasks_{name}", secret="database"))
    return builder.create_topology()


def write_samples(work, target):
    sample = shop.begin_sample(work)
    with shop.cluster_of(sample, corrected="no") as client:
        for name in NAMES:
            client.submit(load_topology(__file__, name))
        shop.save(client, sample, NAMES)
    shop.finish_sample(sample, NAMES, target / "tasks")
