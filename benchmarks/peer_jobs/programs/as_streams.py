"""The jobs as streams, for `rainband local as_streams.py -- JOB`. They read and write in the current folder."""

from typing import Any

import functions as user

from rainband import Sessions, Sliding, Topology, Tumbling
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

builder = StreamBuilder("peer-jobs")
COUNT_AND_CENTS: dict[str, Any] = {"events": "count", "cents": ("cents", "sum")}


def read(name: str = "events", **options: Any) -> Any:
    return builder.source(FileSpout(f"{name}.jsonl", **options))


def read_by(key: str, name: str = "events") -> Any:
    """A keyed stream in event time."""
    return read(name, event_time="at").key_by(key)


def reduce() -> Any:
    totals = read().map(user.start_totals).key_by("user").reduce(user.add_totals)
    return totals.final().map(lambda pair: pair[1])


def totals() -> Any:
    return read().key_by("user").agg(COUNT_AND_CENTS).final().map(lambda pair: {"user": pair[0], **pair[1]})


def sliding() -> Any:
    windows = read_by("item").window(Sliding(300, every_s=60), lateness_s=user.LATENESS_S)
    summaries = windows.agg({"cents": ("cents", "sum"), "highest": ("cents", "max")})
    return summaries.map(lambda window: {"item": window.key, "start": window.start, **window.value})


def sessions() -> Any:
    visits = read_by("user").window(Sessions(gap_s=user.SESSION_GAP_S), lateness_s=user.LATENESS_S)
    return visits.agg(COUNT_AND_CENTS).map(lambda visit: {"user": visit.key, **visit.value})


def top() -> Any:
    rankings = read_by("item").window(Tumbling(60), lateness_s=user.LATENESS_S).top(3)
    return rankings.flat_map(lambda ranking: [{"start": ranking.start, "events": count} for _, count in ranking])


def rolling() -> Any:
    recent = read_by("user", "ordered").rolling({user.RANGE_S: {"n": "count", "spent": ("cents", "sum")}}, lateness_s=0)
    return recent.map(lambda row: {"id": row["id"], "n": row["n"], "spent": row["spent"]})


def join_payments(is_outer: bool) -> Any:
    events = read_by("id")
    join = events.outer_join if is_outer else events.join
    pairs = join(read_by("id", "payments"), within_s=(0, user.JOIN_S), lateness_s=user.LATENESS_S)
    return pairs.map(lambda pair: user.describe_payment(pair.key, pair.left, pair.right))


def table_join() -> Any:
    pairs = read().key_by("user").latest_join(read("users").key_by("user"))
    return pairs.map(lambda pair: {"event": pair.left["id"], "country": pair.right["country"]})


JOBS = {
    "filter_map": lambda: read().filter(user.is_wanted).map(user.summarize),
    "pydantic_models": lambda: read(of=user.Event).filter(user.is_sold).map(user.make_sale),
    "running_total": lambda: read().key_by("user").map_with_state(user.add_cents, 0),
    "dataclass_10": lambda: read().key_by("shop").map_with_state(user.book, user.Account),
    "dataclass_100k": lambda: read().key_by("card").map_with_state(user.book, user.Account),
    "deduplicate": lambda: read("repeats").key_by("id").first(),
    "interval_join": lambda: join_payments(is_outer=False),
    "outer_join": lambda: join_payments(is_outer=True),
    **{job.__name__: job for job in (reduce, totals, sliding, sessions, top, rolling, table_join)},
}


def topology(job: str) -> Topology:
    JOBS[job]().write(FileSink("out"))
    return builder.create_topology()
