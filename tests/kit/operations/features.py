"""The features that `kit.paces` lacks, because they do not depend on time. Each adds its steps to `Steps`."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from operator import add, attrgetter, itemgetter

from kit.operations import bolts
from kit.operations.connectors import Changes, Lake, LineSpout, OwnOffsets, OwnPartitions, Queue, Results, Sender, Topic
from kit.operations.systems import FIELDS, read_lines
from kit.paces import features as paced
from kit.paces.features import CANDLE, is_even, windows
from kit.paces.world import LATENESS_S
from rainband import Last, Sessions, Sliding, Tumbling
from rainband.aggregates import Count, Max, Mean, Min, Sum
from rainband.drpc import serve
from rainband.sources import FileSpout, GeneratedSpout, IterableSpout, ScheduleSpout, SqlSpout
from rainband.streams import Latest


@dataclass(frozen=True)
class Feature:
    """The results of an updating feature are pairs (key, value), of which the last for each key counts.

    `served` names the functions that a run calls.
    """

    build: Callable
    is_updating: bool = False
    served: tuple[str, ...] = ()


def updating(build):
    return Feature(build, is_updating=True)


class Steps(paced.Job):
    """Adds the steps of one feature. They set no number of tasks, so that a rescaling divides them."""

    def __init__(self, builder, feature, folder):
        super().__init__(builder, feature, tasks=None)
        self.folder = folder

    def step(self):
        return {"name": self.name()}

    def bolt(self, bolt, *inputs, is_keyed=True):
        bolt.divisible = is_keyed
        return super().bolt(bolt, *inputs, is_keyed=is_keyed)

    def source(self, spout, **options):
        return self.builder.source(spout, name=self.name(), **options)

    def topic(self, name="a", kind=Topic, event_time=None, **options):
        """Return a topic's rows from a spout of their own, which has fields and no model."""
        partitions = ("p0", "p1") if name in ("a", "b") else ("p0",)
        source = kind(self.folder / name, self.feature, partitions)
        return self.source(LineSpout(source, outputs=FIELDS, event_time=event_time), **options)

    def files(self, name, **options):
        return self.source(FileSpout(str(self.folder / name / "*.jsonl"), outputs=FIELDS, check=False, **options))

    def orders(self, query="SELECT id, k, n FROM orders", outputs=("id", "k", "n"), **options):
        return self.source(SqlSpout(query, url=f"sqlite:///{self.folder}/shop.db", outputs=outputs, **options))

    def latest(self):
        return f"{self.feature}-{self.steps}"


def number_of(row):
    return row["n"]


def add_ledger(job):
    """The topic has no duplicates, so resetting `seen` changes no result."""
    job.a.key_by("n").first(name="seen").to("ledger", bolts.Ledger(), key=["k"])
    return job.builder.stream("ledger")


# Every job has these. `echo` shows how far it has read, and operations edit and reset the steps of `ledger`.
COMMON = {"echo": Feature(lambda job: job.a.map(attrgetter("n"))), "ledger": Feature(add_ledger)}


# Steps


async def double_slowly(row):
    await asyncio.sleep(0.2)
    bolts.check_row(vars(row))
    return 2 * row.n


def split_and_merge(job):
    even, odd = job.a.branch(is_even, name=job.name())
    return even.flat_map(lambda row: [row.n, -row.n]).merge(odd.pipe(lambda rows: rows.map(attrgetter("n"))))


def hand_to_class(job):
    job.a.to(job.name(), bolts.Checked())
    return job.builder.stream(job.latest())


def hand_keyed_to_class(job):
    job.keyed("a").to(job.name(), bolts.Later())
    return job.builder.stream(job.latest())


def negate(feature, row):
    return feature, str(-row.n)


def write_keyed(job):
    sink = Results(job.folder / "results" / "rows")
    texts = job.keyed("a").map(partial(negate, job.feature))
    texts.write(sink, name=job.name(), fields=["feature", "text"])
    return job.a.map(attrgetter("n"))


def rekey(job):
    keyed = job.keyed("a").flat_map(lambda row: [row, row]).map(attrgetter("n"))
    return keyed.key_by(lambda number: number % 4).count(**job.step())


def enrich(job):
    lengths = job.a.enrich(lambda keys: {key: len(key) for key in keys}, on="k", cache_s=5, name=job.name())
    return lengths.map(lambda pair: (pair.left.n, pair.right))


def roll(job):
    ranges = {10: {"rows": "count", "top": ("n", "max")}, 60: {"total": ("n", "sum"), "kinds": ("n", "distinct")}}
    return job.keyed("ab").rolling(ranges, lateness_s=LATENESS_S, **job.step())


def add_sorted(job, **options):
    def book(total, row):
        bolts.check_row(vars(row))
        return total + row.n, (row.n, total)

    return job.keyed("ab").map_with_state(book, 0, lateness_s=LATENESS_S, max_retries=1, **options, **job.step())


def fail_in_window(job):
    def add_checked(total, row):
        bolts.check_row(vars(row))
        return total + row.n

    return windows(job, "a", Tumbling(20)).aggregate(0, add_checked, max_retries=1, **job.step())


def debounce(job):
    return job.keyed("a").debounce(2, **job.step()).values().map(attrgetter("k", "n"))


async def book_slowly(total, row):
    await asyncio.sleep(0.05)
    return total + row.n, (row.n, total)


def collect_in_place(numbers, row):
    numbers.append(row.n)
    return numbers


def count_in_place(job):
    def remember(numbers, row):
        return collect_in_place(numbers, row), (row.n, len(numbers))

    return job.keyed("a").map_with_state(remember, list, in_place=True, **job.step())


STEPS = {
    "keyed_async": Feature(lambda job: job.keyed("a").map(double_slowly, max_retries=1, **job.step()).values()),
    "state_async": Feature(lambda job: job.keyed("a").map_with_state(book_slowly, 0, **job.step())),
    "state_in_place": Feature(count_in_place),
    "window_in_place": Feature(
        lambda job: windows(job, "a", Tumbling(20)).aggregate(list, collect_in_place, in_place=True, **job.step())
    ),
    "last_n_first": Feature(lambda job: job.keyed("a").window(Last(3, every=2)).first("n", **job.step())),
    "last_n_agg": Feature(lambda job: job.keyed("a").window(Last(3, every=2)).agg(CANDLE, **job.step())),
    "branches": Feature(split_and_merge),
    "async": Feature(lambda job: job.a.map(double_slowly, max_retries=1, **job.step())),
    "retries": Feature(hand_to_class),
    "real_timers": Feature(hand_keyed_to_class),
    "keyed_sink": Feature(write_keyed),
    "rekeyed": updating(rekey),
    "enrich": Feature(enrich),
    "rolling": Feature(roll),
    "failing_sorted": Feature(add_sorted),
    "failing_window": Feature(fail_in_window),
    "debounce": updating(debounce),
    "unkeyed_window": Feature(lambda job: job.b.window(Tumbling(30), lateness_s=LATENESS_S).count(name=job.name())),
}


def add_up_in_class(bolt):
    return updating(lambda job: job.bolt(bolt(), "a", "b"))


CLASSES = {
    "mailbox": Feature(lambda job: job.bolt(bolts.Held(), "a")),
    "class_count": add_up_in_class(Count),
    **{f"class_{kind.__name__.lower()}": add_up_in_class(partial(kind, "n")) for kind in (Sum, Mean, Min, Max)},
}


def add_up(method, *arguments, **options):
    return updating(lambda job: getattr(job.keyed("ab"), method)(*arguments, **options, **job.step()))


def add_up_in(kind, method, *arguments, **options):
    return Feature(lambda job: getattr(windows(job, "ab", kind), method)(*arguments, **options, **job.step()))


def add_number(total, row):
    return total + row.n


TOTALS = {
    "count": add_up("count"),
    "sum_combined": add_up("sum", "n", updates="latest"),
    **{method: add_up(method, "n") for method in ("sum", "min", "max", "mean", "min_by", "max_by")},
    "aggregate": add_up("aggregate", 0, add_number, merge=add),
    **{f"tumbling_{method}": add_up_in(Tumbling(20), method, "n") for method in ("sum", "min", "max", "mean", "first")},
    "sliding_sum": add_up_in(Sliding(40, every_s=20), "sum", "n"),
    "sessions_aggregate": add_up_in(Sessions(12), "aggregate", 0, add_number, merge=add),
}


# Keyed steps skip calls only if they read fields of a source that has no other reader.


def key_fields(job, *fields):
    return job.topic("bulk", event_time="t").key_by(*fields or "k")


MINUTES = Tumbling(60)


def window_fields(job, *fields, window=MINUTES):
    return key_fields(job, *fields).window(window, lateness_s=LATENESS_S)


SHORTCUTS = {
    "fields_sum": Feature(lambda job: window_fields(job).sum("n", **job.step())),
    "fields_agg": Feature(lambda job: window_fields(job).agg(CANDLE, **job.step())),
    "fields_min_by": Feature(lambda job: window_fields(job).min_by("n", **job.step())),
    "fields_two_keys": Feature(lambda job: window_fields(job, "k", "portion").agg(CANDLE, **job.step())),
    "fields_sliding": Feature(
        lambda job: window_fields(job, window=Sliding(120, every_s=60)).agg(CANDLE, **job.step())
    ),
    "fields_final_agg": Feature(lambda job: key_fields(job).agg({"total": ("n", "sum")}, **job.step()).final()),
    "fields_final_max_by": Feature(lambda job: key_fields(job).max_by("n", **job.step()).final()),
}


# Sources


def count_rows(job, rows):
    return rows.key_by("k").count(**job.step())


def deduplicate(job, kind):
    rows = job.topic(kind=kind)
    return rows.key_by("n").first(**job.step()).map(number_of)


def find_gaps(job):
    """Which times there are depends on the clock, but not how far apart they are."""

    def measure(before, row):
        return row["at"], [] if before is None else [((row["at"] - before).total_seconds(), True)]

    times = job.source(ScheduleSpout(every_s=1)).key_by(lambda row: 0)
    return times.map_with_state(measure, **job.step()).flat_map(list)


def look_up(job, table):
    pairs = job.topic().key_by("portion").latest_join(table.key_by("portion"), **job.step())
    return pairs.map(lambda pair: (pair.left["n"], pair.right and pair.right["n"]))


def share_prices(job):
    main, _ = job.topic().component()
    prices, _ = job.topic("prices").component()
    bolt = bolts.Priced()
    bolt.side_inputs = (prices,)
    job.builder.set_bolt(job.name(), bolt, 2).fields_grouping(main, ["k"]).all_grouping(prices)
    return job.builder.stream(job.latest())


def look_up_in_class(job):
    inputs = [job.topic().component()[0], job.files("rates", follow=True).component()[0]]
    declarer = job.builder.set_bolt(job.name(), bolts.PriceOfPortion(table=inputs[1]), 2)
    for name in inputs:
        declarer.fields_grouping(name, ["portion"])
    return job.builder.stream(job.latest())


def add_limit(row, limit):
    return row.n, limit


async def add_limit_slowly(row, limit):
    await asyncio.sleep(0.05)
    return row.n, limit


def add_side(job, function, **options):
    limit = Latest(job.source(IterableSpout([[5]], outputs=["n"])), load=number_of)
    return job.a.map(function, side=limit, name=job.name(), **options)


SOURCES = {
    "followed_files": updating(lambda job: count_rows(job, job.files("archive", follow=True))),
    "growing_table": updating(lambda job: count_rows(job, job.orders(growing="id"))),
    "list": updating(lambda job: count_rows(job, job.source(IterableSpout([["k1"], ["k2"]] * 5, outputs=["k"])))),
    "generated": Feature(lambda job: job.source(GeneratedSpout(rate=4, rows=40, outputs=["id", "amount"]))),
    "schedule": updating(find_gaps),
    "own_offsets": Feature(lambda job: job.source(OwnOffsets(job.folder / "a"), parallelism=2).map(number_of)),
    "own_partitions": Feature(lambda job: job.source(OwnPartitions(job.folder / "a")).map(number_of)),
    "lake": updating(lambda job: count_rows(job, job.topic(kind=Lake))),
    "changes": updating(lambda job: count_rows(job, job.topic(kind=Changes))),
    "queue": Feature(lambda job: deduplicate(job, Queue)),
    "sender": Feature(lambda job: deduplicate(job, Sender)),
}
TABLES = {
    "changing_table": Feature(lambda job: look_up(job, job.topic("prices", kind=Changes))),
    "broadcast": Feature(share_prices),
    "class_table": Feature(look_up_in_class),
    "side": Feature(lambda job: add_side(job, add_limit)),
    "side_async": Feature(lambda job: add_side(job, add_limit_slowly)),
    "side_blocking": Feature(lambda job: add_side(job, add_limit, blocking=True)),
}


def continue_history(job, history):
    live = job.topic(after=job.latest())
    return history.map(itemgetter("k")).merge(live.map(itemgetter("k"))).key_by(str).count(**job.step())


def read_archive(folder):
    yield from read_lines(folder / "archive" / "00.jsonl")


def seed_with_totals(job):
    history = job.files("archive")
    live = job.topic(after=job.latest()).map(lambda row: (row["k"], 1))
    totals = count_rows(job, history).final()
    return totals.merge(live).key_by(itemgetter(0)).sum(itemgetter(1), **job.step())


def continued(read):
    return updating(lambda job: continue_history(job, read(job)))


HISTORIES = {
    "archive": continued(lambda job: job.files("archive")),
    "deleted_archive": continued(lambda job: job.files("retired")),
    "table": continued(lambda job: job.orders()),
    "grouped_table": continued(lambda job: job.orders("SELECT k, count(*) AS n FROM orders GROUP BY k", ("k", "n"))),
    "function": continued(
        lambda job: job.source(IterableSpout(partial(read_archive, job.folder), outputs=FIELDS, finite=True))
    ),
    "unfinished": continued(lambda job: job.topic("backlog")),
}
SEEDS = {"seeded": updating(seed_with_totals)}


# Served functions


def add_points(points, request):
    return (points[0], points[1] + 1), points[1] + 1


def serve_points(job):
    serves = [serve(add_points, name="try_points"), serve(add_points, name="take_points", once="id")]
    return job.keyed("a").map_with_state(
        lambda points, row: ((points[0] + row.n, points[1]), (row.n, points[0])), (0, 0), serves=serves, **job.step()
    )


def serve_rolling(job):
    serves = [serve(itemgetter("total"), name="try_total")]
    return job.keyed("a").rolling({60: {"total": ("n", "sum")}}, lateness_s=LATENESS_S, serves=serves, **job.step())


SERVED = {
    "rolling_served": Feature(serve_rolling, served=("try_total",)),
    "seats": Feature(lambda job: job.bolt(bolts.Seats(), "a"), served=("try_seat", "take_seat")),
    "points": Feature(serve_points, served=("try_points", "take_points")),
}


# SQL


def query(text, is_updating=False):
    return Feature(lambda job: job.sql(text), is_updating)


FRAME = "PARTITION BY k ORDER BY t RANGE BETWEEN INTERVAL 30 SECOND PRECEDING AND CURRENT ROW"
SQL = {
    "sql_range": query(f"SELECT n, count(*) OVER w AS c, sum(n) OVER w AS m FROM a WINDOW w AS ({FRAME})"),
    "sql_range_and_rank": query(f"SELECT n, rank() OVER w AS c, sum(n) OVER w AS m FROM a WINDOW w AS ({FRAME})"),
    "sql_totals": query("SELECT k, sum(n) AS total FROM a GROUP BY k", is_updating=True),
    "sql_failing": query("SELECT n, CAST(CASE WHEN n % 9 = 0 THEN 'x' ELSE '1' END AS INTEGER) AS m FROM a"),
}
