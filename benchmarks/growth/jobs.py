"""A small job for each kind of step that keeps rows. Names with "busy" have all rows under one key."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.growth.feeds import Backlog, KafkaBacklog, Row, Trickle
from rainband import Last, ListState, MapState, Sessions, Sliding, StatefulBolt, Tumbling, Tuple
from rainband.patterns import Pattern
from rainband.sources import FileSpout
from rainband.streams import Latest, Stream

LONG_S = 10**7  # more than the rows of any job span
Build = Callable[[Backlog], Stream[Any]]


class Job(NamedTuple):
    """`results` gives the number of results for a size. Without it, any number above zero is right."""

    build: Build
    results: Callable[[int], int] | None = int
    feed: type[Backlog] = Backlog
    size: int = 4000


class Keep(StatefulBolt):
    """Adds each row to a list and a map, and emits it from a timer of its own."""

    outputs = ("number",)
    lateness_s = 0
    numbers = ListState[int]()
    seen = MapState[int, bool](ttl_s=LONG_S)

    def execute(self, tup: Tuple) -> None:
        self.numbers.append(tup["number"])
        self.seen[tup["number"]] = True
        self.set_timer(tup.time + LONG_S, tup["number"])

    def on_timer(self, at: float, name: Any) -> None:
        self.emit([name])


class Sort(StatefulBolt):
    outputs = ("number",)
    in_order = True
    lateness_s = LONG_S

    def execute(self, tup: Tuple) -> None:
        self.emit([tup["number"]])


def bolt(code: StatefulBolt, **options: Any) -> Build:
    def build(feed: Backlog) -> Stream[Any]:
        feed.keyed(**options).to("bolt", code, fields=["id", "number"])
        return feed.builder.stream("bolt")

    return build


def window(
    kind: Any, method: str = "count", lateness_s: float = 0, early_s: float | None = None, **options: Any
) -> Build:
    return lambda feed: getattr(feed.keyed(**options).window(kind, lateness_s, early_s=early_s), method)()


def sql(query: str, tables: str = "a", **options: Any) -> Build:
    """Each letter of `tables` names one."""
    return lambda feed: feed.builder.sql(query, lateness_s=0, **{name: feed.stream(**options) for name in tables})


def listed_files(feed: Backlog) -> Stream[Any]:
    for number in range(feed.size):
        Path(f"{number}-a.csv").write_text(f"number\n{number}\n")
    return feed.builder.source(FileSpout([f"{number}-*.csv" for number in range(feed.size)]))


def two_backlogs(feed: Backlog) -> Stream[Any]:
    """The quieter source runs ahead in event time."""
    quiet, busy = feed.stream(keys=1, second=lambda number: 10 * number), feed.stream(keys=1)
    return quiet.merge(busy).key_by("id").window(Tumbling(10), 0).count()


def deletions(feed: Backlog) -> Stream[Any]:
    return feed.keyed(keys=1).asof_join(feed.keyed(keys=1, second=lambda _: 0, op="delete"), LONG_S)


def summarize_sliding(feed: Backlog) -> Stream[Any]:
    return feed.keyed(keys=1).window(Sliding(4, 1), 0).agg({"rows": "count", "low": ("number", "min")})


def take_quantiles(kind: Callable[[int], Any], early_s: float | None = None) -> Build:
    """`kind` gives the window for a size."""
    aggregates: dict[str, Any] = {"middle": ("number", "median"), "high": ("number", 0.95)}
    return lambda feed: feed.keyed(keys=1).window(kind(feed.size), 0, early_s=early_s).agg(aggregates)


def join_recent(feed: Backlog) -> Stream[Any]:
    return feed.keyed().asof_join(feed.keyed(), 0, within_s=feed.size / 4, tiebreak="number")


def roll_over_half(feed: Backlog) -> Stream[Any]:
    aggregates = {"rows": "count", "low": ("number", "min"), "numbers": ("number", "distinct")}
    return feed.keyed(keys=1).rolling({feed.size // 2: aggregates}, lateness_s=0)


def in_threes(number: int) -> int:
    return number // 3 * 600 + number % 3


def add(total: int, row: Row) -> tuple[int, int]:
    return total + row.number, total


async def add_later(total: int, row: Row) -> tuple[int, int]:
    return add(total, row)


ODD_AFTER_EVEN = Pattern("even", lambda row: row.number % 2 == 0).then("odd", lambda row: row.number % 2 == 1)
SQL_WINDOW = "SELECT id, count(*) FROM {}(a, moment, INTERVAL 9 DAY) GROUP BY id, window_end"
SQL_JOIN = "SELECT a.number FROM a JOIN b ON a.id = b.id"
SQL_RANGE = "SELECT sum(number) OVER (PARTITION BY id ORDER BY moment RANGE INTERVAL 9 DAY PRECEDING) FROM a"
SQL_ASOF = "SELECT a.number FROM a ASOF JOIN b ON a.id = b.id AND a.moment >= b.moment"
SQL_FIRST = "SELECT id FROM a QUALIFY row_number() OVER (PARTITION BY id, moment ORDER BY moment) = 1"
SQL_TOP = "SELECT id, number FROM a QUALIFY row_number() OVER (PARTITION BY id ORDER BY number DESC) <= 3"

JOBS = {
    "state": Job(lambda feed: feed.keyed().map_with_state(add, 0)),
    "state-async-busy": Job(lambda feed: feed.keyed(keys=1).map_with_state(add_later, 0), size=1000),
    "collections-and-timers-busy": Job(bolt(Keep(), keys=1)),
    "in-order-busy": Job(bolt(Sort(), keys=1, second=lambda number: -number)),
    "first": Job(lambda feed: feed.keyed().first(ttl_s=feed.size / 2)),
    "debounce": Job(lambda feed: feed.keyed().debounce(LONG_S).values()),
    "enrich": Job(lambda feed: feed.stream().enrich(dict.fromkeys, on="id", cache_rows=feed.size // 2)),
    "side-versions": Job(lambda feed: feed.stream().map(lambda row, side: row, side=Latest(feed.stream()))),
    "latest-join": Job(lambda feed: feed.keyed().latest_join(feed.keyed(is_timed=False))),
    "asof-join-busy": Job(lambda feed: feed.keyed(keys=1).asof_join(feed.keyed(keys=1), LONG_S)),
    "asof-join-within": Job(join_recent),
    "asof-deletions-busy": Job(deletions),
    "interval-join": Job(lambda feed: feed.keyed().join(feed.keyed(), (0, LONG_S), 0)),
    "interval-join-busy": Job(lambda feed: feed.keyed(keys=1).left_join(feed.keyed(keys=1), (0, 0.5), LONG_S)),
    "outer-join-busy": Job(lambda feed: feed.keyed(keys=1).outer_join(feed.keyed(keys=1), (0, 0.5), LONG_S)),
    "tumbling": Job(window(Tumbling(1000 * LONG_S))),
    "tumbling-two-backlogs": Job(two_backlogs),
    "early-results-busy": Job(window(Tumbling(1), lateness_s=LONG_S, early_s=0.1, keys=1), results=None),
    "sliding-busy": Job(window(Sliding(4, 1), "collect", LONG_S, keys=1), results=lambda size: size + 3),
    "sliding-agg-busy": Job(summarize_sliding, results=lambda size: size + 3),
    "rolling": Job(lambda feed: feed.keyed().rolling({LONG_S: {"total": ("number", "sum")}}, lateness_s=0)),
    "rolling-busy": Job(roll_over_half),
    "agg-distinct-busy": Job(lambda feed: feed.keyed(keys=1).agg({"numbers": ("number", "distinct")})),
    "quantiles-early-busy": Job(take_quantiles(lambda _: Tumbling(1000 * LONG_S), early_s=0.05), results=None),
    "quantiles-sliding-busy": Job(take_quantiles(lambda size: Sliding(size // 2, 200)), results=None),
    "sessions": Job(window(Sessions(LONG_S))),
    "sessions-busy": Job(window(Sessions(60), "collect", LONG_S, keys=1, second=in_threes), lambda size: size // 3 + 1),
    "last-busy": Job(lambda feed: feed.keyed(keys=1).window(Last(feed.size // 10)).count(), results=lambda _: 10),
    "top": Job(lambda feed: feed.keyed().window(Tumbling(1000 * LONG_S), 0).top(10), results=lambda _: 1),
    "pattern-busy": Job(lambda feed: feed.keyed(keys=1).match(ODD_AFTER_EVEN, 60, LONG_S), lambda size: size // 2),
    "listed-files": Job(listed_files, size=300),
    "sql-tumble": Job(sql(SQL_WINDOW.format("TUMBLE"))),
    "sql-session": Job(sql(SQL_WINDOW.format("SESSION"))),
    "sql-interval-join": Job(sql(f"{SQL_JOIN} AND b.moment BETWEEN a.moment AND a.moment + INTERVAL 9 DAY", "ab")),
    "sql-join": Job(sql(SQL_JOIN, "ab")),
    "sql-asof-within": Job(sql(f"{SQL_ASOF} AND b.moment >= a.moment - INTERVAL 1 HOUR", "ab")),
    "sql-deduplication": Job(sql(SQL_FIRST)),
    "sql-group-by": Job(sql("SELECT id, max(number) FROM a GROUP BY id")),
    "sql-top": Job(sql(SQL_TOP)),
    "sql-over-busy": Job(sql("SELECT sum(number) OVER (PARTITION BY id ORDER BY moment) FROM a", keys=1)),
    "sql-range-busy": Job(sql(SQL_RANGE, keys=1)),
}
for name in ("state", "sessions", "interval-join-busy", "quantiles-early-busy", "sql-group-by"):
    JOBS[f"trickle-{name}"] = JOBS[name]._replace(feed=Trickle)
for name in ("latest-join", "tumbling-two-backlogs", "sql-join"):
    JOBS[f"kafka-{name}"] = JOBS[name]._replace(feed=KafkaBacklog)
