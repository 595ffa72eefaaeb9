"""The jobs of sales.zip.

`minutes` has a savepoint with a finished history, and windows behind `key_by` that have dead letters and a late row.
`ranges` has a savepoint of a query with RANGE frames. The state directory has `rejecting`, whose dead letters have
overflowed, and the killed job `killed`. Both read as many rows as the secret `rows` says.
"""

import json
import shutil
import sqlite3
from contextlib import chdir, closing, contextmanager
from pathlib import Path

import rainband as rb
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.supervisor.embedded import EmbeddedCluster
from rainband.topology.secrets import Secrets

SHOPS = ("north", "south", "west")
HISTORY = range(30)
FIRST = range(30, 100)
SECOND = range(100, 180)
UNPRICED = 80  # the sale that fails until `repaired` exists
ROWS = 200

SCRIPT = """
CREATE TABLE sales (shop TEXT, cents BIGINT, "at" BIGINT, sold AS to_timestamp("at"), WATERMARK FOR sold AS sold)
  WITH (connector = 'file', path = 'ranges.jsonl', follow = true, idle_s = 1000000000);
CREATE TABLE features (second BIGINT, sales BIGINT, cents BIGINT, most BIGINT, prices BIGINT)
  WITH (connector = 'sqlite', url = $url);
INSERT INTO features SELECT "at", count(*) OVER short, sum(cents) OVER long, max(cents) OVER long,
  count(DISTINCT cents) OVER long FROM sales
  WINDOW short AS (PARTITION BY shop ORDER BY sold RANGE BETWEEN INTERVAL 9 SECOND PRECEDING AND CURRENT ROW),
    long AS (PARTITION BY shop ORDER BY sold RANGE BETWEEN INTERVAL 1 MINUTE PRECEDING AND CURRENT ROW);
"""


def make_sale(at):
    return {"shop": SHOPS[at % 3], "cents": 100 + at * 7 % 11, "at": at}


def append(path, rows):
    with open(path, "a") as file:
        file.writelines(json.dumps(row) + "\n" for row in rows)


def select(columns, table):
    with closing(sqlite3.connect("sales.db")) as database:
        return sorted(database.execute(f"SELECT {columns} FROM {table}"))


def find_url():
    return f"sqlite:///{Path('sales.db').absolute()}"


def read_cents(sale):
    if sale["at"] == UNPRICED and not Path("repaired").exists():
        raise ValueError("no price")
    return sale["cents"]


def describe_window(window):
    return {"shop": window.key, "start": window.start, **window.value}


def minutes():
    builder = StreamBuilder("minutes")
    history = builder.source(FileSpout("archive.jsonl", event_time="at"), name="history")
    spout = FileSpout("live.jsonl", event_time="at", follow=True)
    spout.idle_s = 1e9
    sales = history.merge(builder.source(spout, name="live", after="history"))
    windows = sales.key_by("shop").window(rb.Tumbling(60), lateness_s=0)
    totals = windows.agg({"sales": "count", "cents": (read_cents, "sum")}, gives_up_on=(ValueError,))
    totals.map(describe_window).write(SqlSink("minutes", url=find_url()), name="minutes")
    return builder.create_topology()


def ranges():
    return Query(SCRIPT, parameters={"url": find_url()}).topology("ranges")


class Numbers(rb.ReliableSpout):
    outputs = ("shop", "n", "note")

    def open(self, context):
        self.next, self.available = 0, int(context.secret("rows"))

    def next_tuple(self):
        if self.next < self.available:
            self.emit([SHOPS[self.next % 3], self.next, "x" * 500], message_id=self.next)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class CountEven(rb.StatefulBolt):
    gives_up_on = (ValueError,)
    count = rb.State(0)

    def execute(self, tup):
        if tup["n"] % 2:
            raise ValueError("an odd number")
        self.count += 1


def count_even(name, config):
    builder = rb.TopologyBuilder(name, config=config)
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("count", CountEven()).fields_grouping("numbers", ["shop"])
    return builder.create_topology()


def rejecting():
    return count_even("rejecting", {"topology.dead.letters.max.bytes": 10_000})


def killed():
    return count_even("killed", {})


def count_all(running):
    return sum(running.state("count", shop).get("count", 0) for shop in SHOPS)


@contextmanager
def cluster_of(sample, rows):
    secrets = Secrets({"rows": str(rows)}).stored(sample.with_name(f"{sample.name}-secrets"))
    settings = {"supervisor.secrets.dir": str(secrets), "supervisor.id": "sample"}
    with EmbeddedCluster(sample / "state", slots=2, settings=settings) as cluster, rb.Client(cluster.address) as client:
        yield client


def write_savepoints():
    append("archive.jsonl", map(make_sale, HISTORY))
    append("live.jsonl", map(make_sale, FIRST))
    append("ranges.jsonl", map(make_sale, FIRST))
    with rb.LocalCluster(virtual_clock=True) as cluster:
        windows, query = cluster.submit(minutes()), cluster.submit(ranges())
        cluster.advance(30)
        append("live.jsonl", [make_sale(0), {"shop": ["no", "key"], "cents": 1, "at": FIRST[-1]}])
        cluster.advance(60)
        assert (len(windows.dead_letters().letters), len(windows.dead_letters(late=True).letters)) == (2, 1)
        windows.savepoint("minutes.savepoint")
        query.savepoint("ranges.savepoint")


def write_state_directory(sample):
    with cluster_of(sample, ROWS // 2) as client:
        for name in "killed", "rejecting":
            running = client.submit(load_topology(__file__, name))
            running.wait_until(lambda now: now.acked >= ROWS // 2, 120)
        running.wait_until(lambda _: running.dead_letters().evicted, 120)
        client.topology("killed").kill(wait_s=0)


def write_samples(work, target):
    (sample := work / "sample").mkdir()
    with chdir(sample):
        write_savepoints()
        write_state_directory(sample)
    for pattern in "*.log", "*.lock", "*.pyc", "history.db*":
        for path in list(sample.glob(f"state/**/{pattern}")):
            path.unlink()
    shutil.make_archive(str(target / "sales"), "zip", sample)
