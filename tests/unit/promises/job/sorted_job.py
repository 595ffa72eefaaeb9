"""The topologies of sorted.zip: rows that wait to be sorted, pairs at their left time, and two INSERTs into one table.

They read the orders of shop_job.py, and the sample is made in the same way as that one.
"""

import shop_job as shop

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.sql import Query
from rainband.streams import StreamBuilder

NAMES = ("chained", "channels")

# The two queries have steps of the same shape, so only their totals tell their windows apart.
SCRIPT = """
CREATE TABLE orders (
  id BIGINT, name TEXT, second BIGINT, cents BIGINT, placed AS to_timestamp(second), WATERMARK FOR placed AS placed
) WITH (
  connector = 'sql', secret = 'database', query = 'SELECT * FROM orders', growing = 'id', poll_s = 0.1,
  batch_s = 0.1, idle_s = 1000000000
);
CREATE TABLE channels_totals (channel TEXT, start DOUBLE, cents BIGINT)
  WITH (connector = 'sqlite', secret = 'database');

INSERT INTO channels_totals SELECT 'web', epoch(window_start), sum(cents)
  FROM TUMBLE(orders, placed, INTERVAL 12 SECOND) WHERE name = 'user-0' GROUP BY window_start;
INSERT INTO channels_totals SELECT 'shop', epoch(window_start), sum(cents)
  FROM TUMBLE(orders, placed, INTERVAL 12 SECOND) WHERE name <> 'user-0' GROUP BY window_start;
"""


def channels():
    return Query(SCRIPT).topology("channels")


def link_to_previous(previous, order):
    return order.id, {"id": order.id, "previous": previous}


def name_of_left(pair):
    return pair.left.name


def describe_window(window):
    return {"name": window.key, "start": window.start, "pairs": window.value}


def chained():
    builder = StreamBuilder("chained", config=shop.CONFIG)
    source = builder.source(shop.orders(), name="orders")
    links = source.key_by("name").map_with_state(link_to_previous, -1, lateness_s=6)
    links.write(SqlSink("chained_links", secret="database"), name="links")
    even, odd = (half.key_by("name") for half in source.branch(shop.is_even))
    pairs = even.join(odd, within_s=(0, 4), lateness_s=0, result_time="left")
    counts = pairs.key_by(name_of_left).window(rb.Tumbling(4), lateness_s=0).count()
    counts.map(describe_window).write(SqlSink("chained_pairs", secret="database"), name="pairs")
    return builder.create_topology()


def write_samples(work, target):
    sample = shop.begin_sample(work)
    with shop.cluster_of(sample, corrected="no") as client:
        for name in NAMES:
            client.submit(load_topology(__file__, name))
        shop.save(client, sample, NAMES)
    assert 0 < len(shop.results(sample, "chained")["chained_links"]) < len(shop.FIRST)
    shop.finish_sample(sample, NAMES, target / "sorted")
