"""The jobs as streams, for `rainband local on_streams.py:NAME`. They read and write in the current folder."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Any

from rainband import Sessions, Sink, Sliding, Topology, Tumbling
from rainband.formats import Csv
from rainband.patterns import Pattern
from rainband.sinks import FileSink, PrintSink, RedisSink, SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

Row = dict[str, Any]

LATENESS_S = 5
# No two events are exactly this far apart, so it does not matter whether a bound is inclusive.
SESSION_GAP_S = 120.01
PURCHASE_S = 300.01
SUMMARY: dict[str, Any] = {"events": "count", "total": ("cents", "sum"), "highest": ("cents", "max")}

builder = StreamBuilder("common")


@dataclass
class Event:
    id: int
    user: str
    item: str
    kind: str
    cents: int
    at: float


def read(path: str, **options: Any) -> Any:
    return builder.source(FileSpout(path, **options))


def read_by(key: str, path: str = "events.jsonl") -> Any:
    """A keyed stream in event time."""
    return read(path, event_time="at").key_by(key)


def read_item_minutes() -> Any:
    return read_by("item").window(Tumbling(60), lateness_s=LATENESS_S)


def write(results: Any, sink: Sink | None = None) -> Topology:
    results.write(sink or FileSink("out"))
    return builder.create_topology()


def summarize(event: Row) -> Row:
    return {"id": event["id"], "item": event["item"].upper(), "cents": event["cents"]}


def summarize_objects(path: str) -> Any:
    wanted = read(path, of=Event).filter(lambda event: event.kind != "cart")
    return wanted.map(lambda event: {"id": event.id, "item": event.item.upper(), "cents": event.cents})


def flatten_window(window: Any) -> Row:
    return {"item": window.key, "start": window.start, **window.value}


def flatten_payment(pair: Any) -> Row:
    return {"id": pair.key, "cents": pair.left["cents"] if pair.left else None, "paid": pair.right is not None}


# Formats and sinks


def copy(path: str) -> Topology:
    return write(read(path).filter(lambda event: event["kind"] != "cart").map(summarize))


def copy_csv() -> Topology:
    return write(summarize_objects("events.csv"), FileSink("out", format=Csv()))


def copy_dirty() -> Topology:
    return write(summarize_objects("dirty.jsonl"))


def copy_wide() -> Topology:
    return write(read("wide.jsonl").map(lambda event: {**event, "item": event["item"].upper()}))


def copy_texts() -> Topology:
    return write(read("texts.jsonl").map(lambda row: {**row, "length": len(row["text"])}))


def to_postgres() -> Topology:
    return write(read("events.jsonl", of=Event), SqlSink("events", url=os.environ["SERVER_URL"]))


def to_redis() -> Topology:
    return write(read("events.jsonl"), RedisSink("events", url=os.environ["SERVER_URL"], key=["id"]))


def to_stdout() -> Topology:
    return write(read("events.jsonl").map(summarize), PrintSink())


# State by key


def reduce() -> Topology:
    def add(old: Row, new: Row) -> Row:
        return {"user": old["user"], "events": old["events"] + new["events"], "cents": old["cents"] + new["cents"]}

    singles = read("events.jsonl").map(lambda event: {"user": event["user"], "events": 1, "cents": event["cents"]})
    return write(singles.key_by("user").reduce(add).final().map(lambda pair: pair[1]))


def max_by() -> Topology:
    dearest = read("events.jsonl").key_by("user").max_by("cents").final()
    return write(dearest.map(lambda pair: dict(pair[1])))


def agg() -> Topology:
    summaries = read("events.jsonl").key_by("user").agg(SUMMARY).final()
    return write(summaries.map(lambda pair: {"user": pair[0], **pair[1]}))


def map_with_state() -> Topology:
    def add(total: int, event: Row) -> tuple[int, Row]:
        total += event["cents"]
        return total, {"id": event["id"], "total": total}

    return write(read("events.jsonl").key_by("user").map_with_state(add, 0))


def deduplicate() -> Topology:
    return write(read("repeats.jsonl").key_by("id").first(ttl_s=3600))


def pattern() -> Topology:
    purchase = Pattern("cart", lambda event: event["kind"] == "cart").then("buy", lambda event: event["kind"] == "buy")
    matches = read_by("user").match(purchase, within_s=PURCHASE_S, lateness_s=LATENESS_S)
    return write(matches.map(lambda match: {"cart": match["cart"][0]["id"], "buy": match["buy"][0]["id"]}))


def nightly() -> Topology:
    totals = read("events.jsonl", follow=True).key_by("id").sum("cents")
    return write(totals, SqlSink("totals", url=f"sqlite:///{os.getcwd()}/out.db", key=["key"]))


# Windows


def agg_window() -> Topology:
    return write(read_item_minutes().agg(SUMMARY).map(flatten_window))


def agg_sliding() -> Topology:
    windows = read_by("item").window(Sliding(300, every_s=60), lateness_s=LATENESS_S)
    return write(windows.agg({"mean": ("cents", "mean"), "highest": ("cents", "max")}).map(flatten_window))


def candles() -> Topology:
    prices = {"open": ("cents", "first"), "high": ("cents", "max"), "low": ("cents", "min"), "close": ("cents", "last")}
    return write(read_item_minutes().agg(prices).map(flatten_window))


def min_by_window() -> Topology:
    return write(read_item_minutes().min_by("cents").map(lambda window: dict(window.value)))


def reduce_window() -> Topology:
    sales = read("events.jsonl", event_time="at").map(lambda event: (event["item"], event["cents"]))
    minutes = sales.key_by(lambda sale: sale[0]).window(Tumbling(60), lateness_s=LATENESS_S)
    totals = minutes.reduce(lambda old, new: (old[0], old[1] + new[1]))
    return write(totals.map(lambda window: {"item": window.key, "start": window.start, "cents": window.value[1]}))


def sessions() -> Topology:
    visits = read_by("user").window(Sessions(gap_s=SESSION_GAP_S), lateness_s=LATENESS_S)
    counts = visits.agg({"events": "count", "clicks": (lambda event: event["kind"] == "click", "sum")})
    return write(counts.map(lambda visit: {"user": visit.key, **visit.value}))


def top() -> Topology:
    """Only the counts are written, because items may tie."""
    rankings = read_item_minutes().top(3)
    return write(rankings.flat_map(lambda ranking: [{"start": ranking.start, "events": count} for _, count in ranking]))


# Joins


def join() -> Topology:
    pairs = read_by("id").join(read_by("id", "payments.jsonl"), within_s=(0, 30), lateness_s=LATENESS_S)
    return write(pairs.map(lambda pair: {"id": pair.key}))


def write_payments(within_s: tuple[int, int]) -> Topology:
    pairs = read_by("id").outer_join(read_by("id", "payments.jsonl"), within_s=within_s, lateness_s=LATENESS_S)
    return write(pairs.map(flatten_payment))


def outer_join() -> Topology:
    return write_payments((0, 30))


def long_outer_join() -> Topology:
    """The range is longer than the input, so all rows stay in state and are saved in checkpoints."""
    return write_payments((-3600, 3600))


def latest_join() -> Topology:
    pairs = read("events.jsonl").key_by("user").latest_join(read("users.csv").key_by("user"))
    return write(pairs.map(lambda pair: {"id": pair.left["id"], "country": pair.right["country"]}))


def asof_join() -> Topology:
    pairs = read_by("item").asof_join(read_by("item", "prices.jsonl"), lateness_s=LATENESS_S)
    return write(pairs.map(lambda pair: {"id": pair.left["id"], "price": pair.right["price"]}))
