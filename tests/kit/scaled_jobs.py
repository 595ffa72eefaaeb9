"""Jobs without any `parallelism`, for `-p`. Each reads the same orders, from four daily files or from one file.

Every user occurs on every day, and four orders share each time, so a job that loses the order gives another result.
"""

import json
import sqlite3
from collections import Counter
from contextlib import closing
from random import Random
from statistics import fmean

from rainband import Bolt, Sessions, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt
from rainband.aggregates import Sum
from rainband.patterns import Pattern
from rainband.sinks import FileSink, SqlSink
from rainband.sources import FileSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder

FIELDS = ["id", "user", "item", "cents", "at", "op"]
DAYS = 4
DAILY = "day-*.jsonl"
ONE_FILE = "all.jsonl"
TIMES = ', t AS to_timestamp("at"), WATERMARK FOR t AS t - INTERVAL 5 SECOND'


def write_orders(folder, count=800):
    dice = Random(1)
    lines = []
    for number in range(count):
        order = {"id": number, "user": f"u{dice.randrange(12)}", "item": f"i{dice.randrange(12)}", "at": number // 4}
        order |= {"cents": dice.randrange(1000), "op": "delete" if dice.random() < 0.1 else "update"}
        lines.append(json.dumps(order) + "\n")
    size = count // DAYS
    folder.mkdir(exist_ok=True)
    for day in range(DAYS):
        (folder / f"day-{day + 1}.jsonl").write_text("".join(lines[day * size : (day + 1) * size]))
    (folder / ONE_FILE).write_text("".join(lines))


def read_results(folder):
    """Return how often a job has written each row."""
    rows = Counter(line for path in folder.glob("out/[!.]*.json*") for line in path.read_text().splitlines())
    if (folder / "out.db").exists():
        with closing(sqlite3.connect(folder / "out.db")) as database:
            rows.update(database.execute("SELECT * FROM result"))
    if (folder / "calls.txt").exists():  # the last call for each user wins
        rows.update(dict(line.split() for line in (folder / "calls.txt").read_text().splitlines()).items())
    return rows


def spout(folder, files=DAILY, **options):
    return FileSpout(folder / files, outputs=FIELDS, **options)


def orders(folder, files=DAILY, **options):
    return StreamBuilder("shop").source(spout(folder, files, **options), name="rows")


def table(folder, **options):
    return SqlSink("result", url=f"sqlite:///{folder}/out.db", key=["user"], **options)


def finish(folder, stream, sink=None):
    stream.write(sink or FileSink(folder / "out"), name="out")
    return stream.builder.create_topology()


def parse(order):
    return dict(order)


def totals(folder):
    return finish(folder, orders(folder).map(parse).key_by("item").sum("cents", name="sum").final())


def convert(folder):
    return finish(folder, orders(folder))


def one_file(folder):
    return finish(folder, orders(folder, ONE_FILE).map(parse))


def balances(folder):
    return finish(folder, orders(folder).key_by("user").sum("cents", name="sum"))


def compare_with_recent(recent, order):
    return [*recent, order["cents"]][-10:], {"id": order["id"], "usual": fmean(recent or [0])}


def outliers(folder):
    by_user = orders(folder).map(parse).key_by("user")
    return finish(folder, by_user.map_with_state(compare_with_recent, start=list, name="recent"))


def equal_times(folder):
    by_user = orders(folder, ONE_FILE, event_time="at").map(parse).key_by("user")
    return finish(folder, by_user.map_with_state(compare_with_recent, start=list, lateness_s=5))


def deduplicate(folder):
    return finish(folder, orders(folder).key_by("user", "item").first(name="first"))


def mirror(folder):
    return finish(folder, orders(folder).map(parse), table(folder, delete_if={"op": "delete"}))


def make_candle(window):
    prices = [order["cents"] for order in window.value]
    return {"item": window.key, "start": window.start, "open": prices[0], "close": prices[-1]}


def candles(folder):
    minutes = orders(folder, event_time="at").key_by("item").window(Tumbling(60), lateness_s=30)
    return finish(folder, minutes.collect().map(make_candle))


def top_counts(folder):
    minutes = orders(folder, event_time="at").key_by("item").window(Tumbling(60), lateness_s=5)
    return finish(folder, minutes.top(2).map(lambda top: {"start": top.start, "counts": [n for _, n in top]}))


def sessions(folder):
    visits = orders(folder, event_time="at").key_by("user").window(Sessions(gap_s=6), lateness_s=60)
    return finish(folder, visits.count())


def silence(folder):
    matches = orders(folder, event_time="at").key_by("user").match(Pattern("last", bool).without(bool), 10, 5)
    return finish(folder, matches.map(lambda match: {"user": match.key, "last_seen": match.start}))


def finer_windows(folder):
    counts = orders(folder, event_time="at").key_by("user", "item").window(Tumbling(60), lateness_s=5).count()
    return finish(folder, counts.map(lambda window: {"user": window.key[0], "end": window.end}), table(folder))


def finer_counts(folder):
    counts = orders(folder).key_by("user", "item").count()
    return finish(folder, counts.map(lambda pair: {"user": pair[0][0], "orders": pair[1]}), table(folder))


def add_in_order(total, order):
    return {**order, "cents": (total["cents"] * 31 + order["cents"]) % 1000}


def reduced(folder):
    return finish(folder, orders(folder).key_by("user").reduce(add_in_order).final())


def hundreds(order):
    return order["cents"] // 300


def ties(folder):
    return finish(folder, orders(folder).map(parse).key_by("user").max_by(hundreds).final())


def ties_in_windows(folder):
    minutes = orders(folder, event_time="at").map(parse).key_by("user").window(Tumbling(60), lateness_s=5)
    return finish(folder, minutes.min_by(hundreds))


def make_saver(folder):
    def save(order):
        """Stands for a PUT request."""
        with open(folder / "calls.txt", "a") as file:
            file.write(f"{order['user']} {order['cents']}\n")
        return order

    return save


def calls(folder):
    rows = orders(folder).map(parse)
    rows.to("save", make_saver(folder))
    return rows.builder.create_topology()


def map_in_one_task(folder):
    return finish(folder, orders(folder).map(parse).map(make_saver(folder), parallelism=1))


class IsNew:
    def __init__(self):
        self.seen = set()

    def __call__(self, order):
        is_new = order["user"] not in self.seen
        self.seen.add(order["user"])
        return is_new


def callable_object(folder):
    return finish(folder, orders(folder).filter(IsNew(), name="new"))


class Parse(Bolt):
    outputs = FIELDS

    def execute(self, tup):
        self.emit(list(tup))


class Stats(StatefulBolt):
    outputs = ("user", "orders", "last")
    orders = State(0)

    def execute(self, order):
        self.orders += 1
        self.emit([order["user"], self.orders, order["cents"]])


class PerMinute(WindowedBolt):
    outputs = ("user", "minute", "cents")
    window = Tumbling(60)
    lateness_s = 5
    cents = State(0)

    def execute(self, order):
        self.cents += order["cents"]

    def execute_window(self, window):
        self.emit([*self.key, window.start, self.cents])


def divisible(component):
    component.divisible = True
    return component


def with_classes(source, parser, bolt, sink, ordered=True):
    builder = TopologyBuilder("shop")
    builder.set_spout("rows", source)
    builder.set_bolt("parse", parser).shuffle_grouping("rows")
    builder.set_bolt("main", bolt, ordered=ordered).fields_grouping("parse", ["user"])
    builder.set_bolt("out", sink).shuffle_grouping("main")
    return builder.create_topology()


def classes(folder):
    return with_classes(spout(folder), Parse(), Stats(), FileSink(folder / "out"))


def divisible_state(folder):
    return with_classes(spout(folder), divisible(Parse()), divisible(Stats()), table(folder))


def divisible_windows(folder):
    source = spout(folder, event_time="at")
    return with_classes(source, divisible(Parse()), divisible(PerMinute()), FileSink(folder / "out"), ordered=False)


def built_in_bolt(folder):
    return with_classes(spout(folder), divisible(Parse()), Sum("cents"), table(folder))


def query(folder, select, key="PRIMARY KEY", source_key="", times="", functions=()):
    script = f"""
        CREATE TABLE orders (id BIGINT, user TEXT {source_key}, item TEXT, cents BIGINT, "at" BIGINT {times})
            WITH (connector = 'file', path = '{folder / DAILY}', batch_rows = 50);
        CREATE TABLE result (name TEXT {key}, cents BIGINT)
            WITH (connector = 'sqlite', url = 'sqlite:///{folder}/out.db');
        INSERT INTO result {select}"""
    return Query(script, functions=functions).topology("shop")


def sql_totals(folder):
    return query(folder, "SELECT item, sum(cents) FROM orders GROUP BY item")


def sql_windows(folder):
    select = "SELECT item, sum(cents) FROM TUMBLE(orders, t, INTERVAL 60 SECOND) GROUP BY item, window_end"
    return query(folder, select, key="", times=TIMES)


def sql_keyed_source(folder):
    return query(folder, "SELECT item, sum(cents) FROM orders GROUP BY item", source_key="PRIMARY KEY")


def sql_mirror(folder):
    return query(folder, "SELECT user, cents FROM orders")


def sql_last(folder):
    return query(folder, "SELECT user, last(cents) FROM orders GROUP BY user")


def sql_any_value(folder):
    return query(folder, "SELECT user, any_value(id) FROM orders GROUP BY user")


def sql_first_row(folder):
    return query(folder, "SELECT DISTINCT ON (user) user, id FROM orders")


def sql_lag(folder):
    select = "SELECT id::TEXT, cents - lag(cents) OVER (PARTITION BY user ORDER BY t) FROM orders"
    return query(folder, select, key="", times=TIMES)


def sql_moving_sum(folder):
    select = "SELECT id::TEXT, sum(cents) OVER (PARTITION BY user ORDER BY t ROWS 2 PRECEDING) FROM orders"
    return query(folder, select, key="", times=TIMES)


def sql_top(folder):
    return query(folder, "SELECT id::TEXT, cents // 100 AS c FROM orders ORDER BY c DESC LIMIT 5")


def sql_equal_versions(folder):
    select = "SELECT a.id::TEXT, b.cents FROM orders a ASOF JOIN orders b ON a.user = b.user AND a.t > b.t"
    return query(folder, select, key="", times=TIMES)


STREAMS = [totals, convert, one_file, balances, outliers, equal_times, deduplicate, mirror, candles, top_counts]
STREAMS += [finer_counts, reduced, ties, ties_in_windows]
STREAMS += [sessions, silence, finer_windows, calls, map_in_one_task, callable_object]
CLASSES = [classes, divisible_state, divisible_windows, built_in_bolt]
QUERIES = [sql_totals, sql_windows, sql_keyed_source, sql_mirror, sql_last, sql_any_value, sql_first_row, sql_lag]
QUERIES += [sql_moving_sum, sql_top, sql_equal_versions]
JOBS = [*STREAMS, *CLASSES, *QUERIES]
LOSE_MEMORY = [callable_object]  # in any restart
