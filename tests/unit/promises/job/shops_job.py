"""The jobs of shops.zip. They read files with relative paths, so the sample can move.

`divided` has a savepoint from a run with `-p 2`, with `agg` and an `outer_join` that has matched and waiting rows.
`daily` has the state of one scheduled run, which has left a window open. Its file is in Windows-1250.
"""

import json
import shutil
import sqlite3
from contextlib import chdir, closing
from pathlib import Path

import rainband as rb
from rainband.cli.main import run
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

SHOPS = ("Łódź", "Poznań", "Gdańsk")
FIRST = range(15)
SECOND = range(15, 30)
PAYMENT_DELAY_S = 3


def is_paid(number):
    return number % 4 != 0


def is_ordered(number):
    return number % 5 != 0


def send(seconds):
    """Append the orders and payments of those seconds. An order's number is its time."""
    orders = [{"n": at, "shop": SHOPS[at % 3], "cents": 100 + at, "at": at} for at in seconds if is_ordered(at)]
    numbers = [at - PAYMENT_DELAY_S for at in seconds if at >= PAYMENT_DELAY_S]
    payments = [{"n": number, "at": number + PAYMENT_DELAY_S} for number in numbers if is_paid(number)]
    for name, rows in ("orders", orders), ("payments", payments):
        with open(f"{name}.jsonl", "a") as file:
            file.writelines(json.dumps(row) + "\n" for row in rows)


def describe_pair(pair):
    return {"n": pair.key, "ordered": int(pair.left is not None), "paid": int(pair.right is not None)}


def describe_total(total):
    shop, values = total
    return {"shop": shop, **values}


def describe_window(window):
    return {"shop": window.key, "start": window.start, **window.value}


def divided(follow=False):
    builder = StreamBuilder("divided", config={"topology.parallelism": 2})
    sources = []
    for name in "orders", "payments":
        spout = FileSpout(f"{name}.jsonl", event_time="at", follow=follow)
        spout.idle_s = 1e9
        sources.append(builder.source(spout))
    orders, payments = sources
    url = f"sqlite:///{Path('shops.db').absolute()}"
    pairs = orders.key_by("n").outer_join(payments.key_by("n"), within_s=(0, 5), lateness_s=0)
    pairs.map(describe_pair).write(SqlSink("pairs", url=url), name="pairs")
    statistics = {"orders": "count", "cents": ("cents", "sum"), "most": ("cents", "max")}
    totals = orders.key_by("shop").agg(statistics)
    totals.map(describe_total).write(SqlSink("totals", url=url, key=["shop"]), name="totals")
    windows = orders.key_by("shop").window(rb.Sliding(12, every_s=6), lateness_s=0).agg(statistics, name="hops")
    windows.map(describe_window).write(SqlSink("windows", url=url), name="windows")
    return builder.create_topology()


def sell(seconds):
    with open("sales.csv", "a", encoding="cp1250") as file:
        if not file.tell():
            file.write("shop,at\n")
        file.writelines(f"{SHOPS[at % 3]},{at}\n" for at in seconds)


def daily():
    builder = StreamBuilder("daily")
    sales = builder.source(FileSpout("sales.csv", encoding="cp1250", follow=True, event_time="at"))
    counts = sales.key_by("shop").window(rb.Tumbling(12), lateness_s=0).count()
    counts.write(SqlSink("days", url=f"sqlite:///{Path('shops.db').absolute()}"), name="days")
    return builder.create_topology()


def run_daily():
    assert run(["local", f"{__file__}:daily", "--bounded", "--state", "state"]) == 0


def select(columns, table):
    with closing(sqlite3.connect("shops.db")) as database:
        return sorted(database.execute(f"SELECT {columns} FROM {table}"))


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    with chdir(folder):
        send(FIRST)
        with rb.LocalCluster(virtual_clock=True) as cluster:
            running = cluster.submit(divided(follow=True))
            cluster.advance(30)
            running.savepoint("divided.savepoint")
        assert 0 < len(select("n", "pairs")) < len(FIRST)
        sell(FIRST)
        run_daily()
        assert select("start, value", "days") == [(0, 4)] * len(SHOPS)
    shutil.make_archive(str(target / "shops"), "zip", folder)
