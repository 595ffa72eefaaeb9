"""A job with a source for each kind of model, and many kinds of steps. It uses only names of the previous release."""

import operator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import attrs
import msgspec
import pydantic

from rainband import Last, ManualBolt, MapState, Sessions, Sliding, State, StatefulBolt, Tumbling
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

STATISTICS = {"orders": "count", "cents": ("cents", "sum")}
RANGES = {60: {"orders": "count", "spent": ("cents", "sum")}, 600: {"prices": ("cents", "distinct")}}


@dataclass
class Plain:
    buyer: str
    cents: int
    second: int


@dataclass
class Hooked(Plain):
    def __post_init__(self):
        self.cents *= 100  # so that a second run would show


class WithDefault(pydantic.BaseModel):
    buyer: str
    cents: int
    second: int
    currency: str = "EUR"


@attrs.define
class Converted:
    buyer: str = attrs.field(converter=str.strip)
    cents: int
    second: int


class Packed(msgspec.Struct):
    buyer: str
    cents: int
    second: int


class Named(NamedTuple):
    buyer: str
    cents: int
    second: int


class Visitors(StatefulBolt):
    """Each buyer's map grows large enough to be saved as edits."""

    outputs = ("buyer", "seen")
    seen = MapState()

    def execute(self, tup):
        self.seen[tup["second"]] = tup["cents"]
        self.emit([tup["buyer"], len(self.seen)])


class Sorted(StatefulBolt):
    """Its newest rows always wait for the watermark."""

    outputs = ("buyer", "second", "previous")
    in_order = True
    lateness_s = 30
    previous = State(-1)

    def execute(self, tup):
        self.emit([tup["buyer"], tup["second"], self.previous])
        self.previous = tup["second"]


class Batcher(ManualBolt):
    """Holds its tuples until the next tick, so that checkpoints have some."""

    outputs = ("buyer", "second")

    def prepare(self, context):
        self.batch = []

    def execute(self, tup):
        self.batch.append(tup)

    def tick(self):
        batch, self.batch = self.batch, []
        for tup in batch:
            self.emit([tup["buyer"], tup["second"]], anchors=tup)
            self.ack(tup)

    def on_end(self):
        self.tick()


def add_cents(total, order):
    return total + order.cents, {"buyer": order.buyer, "total": total + order.cents}


async def double_cents(order):
    return {"buyer": order.buyer, "double": order.cents * 2, "second": order.second}


def list_cents(window):
    return {"buyer": window.key, "cents": [order.cents for order in window.value]}


def list_times(orders):
    return [{"buyer": order.buyer, "second": order.second} for order in orders]


def describe_largest(window):
    return {"buyer": window.key, "start": window.start, "cents": window.value.cents}


def list_seconds(pair):
    return {"buyer": pair.key, "seconds": [order.second if order else None for order in (pair.left, pair.right)]}


def topology(rows: str, out: str, follow: bool):
    builder = StreamBuilder("shop", {"topology.spout.wait.ms": 50})
    sources = {}
    results = {}
    for model in Plain, Hooked, WithDefault, Converted, Packed, Named:
        name = model.__name__.lower()
        spout = FileSpout(rows, of=model, event_time="second", follow=follow)
        spout.idle_s = 3600
        sources[model] = builder.source(spout, name=name)
        windows = sources[model].key_by("buyer").window(Tumbling(500), lateness_s=0)
        results[f"kept-{name}"] = windows.collect(name=f"collect-{name}").map(list_cents)

    orders = sources[WithDefault]
    by_buyer = orders.key_by("buyer")
    cents = by_buyer.map(operator.attrgetter("cents"))
    sides = []
    for model in Plain, Packed:  # sources that only a join reads
        spout = FileSpout(rows, of=model, event_time="second", follow=follow)
        spout.idle_s = 3600
        sides.append(builder.source(spout, name=f"joined-{model.__name__.lower()}").key_by("buyer"))
    prices = by_buyer.window(Tumbling(600), lateness_s=0).agg({"prices": ("cents", "distinct")}, name="prices")
    source_pairs = sides[0].outer_join(sides[1], (1, 4), lateness_s=0, name="source-pairs")
    results |= {
        "per_row": by_buyer.map_with_state(add_cents, 0, name="running"),
        "minutes": by_buyer.window(Tumbling(60), lateness_s=0).sum("cents", name="minutes"),
        "sliding": cents.window(Sliding(120, every_s=60), lateness_s=0).max(name="sliding"),
        "sessions": by_buyer.window(Sessions(gap_s=5), lateness_s=0).count(name="sessions"),
        "several": by_buyer.window(Tumbling(60), lateness_s=0).agg(STATISTICS, name="several"),
        "largest": by_buyer.window(Tumbling(60), lateness_s=0).max_by("cents", name="largest").map(describe_largest),
        "pairs": by_buyer.outer_join(sources[Named].key_by("buyer"), (1, 4), lateness_s=0).map(list_seconds),
        "source_pairs": source_pairs.map(list_seconds),
        "recent": by_buyer.window(Last(5, every=1)).sum("cents", name="recent"),
        "sorted_totals": by_buyer.map_with_state(add_cents, 0, lateness_s=30, name="sorted-totals"),
        "rolling": by_buyer.rolling(RANGES, lateness_s=30, name="rolling"),
        "prices": prices,
        "calls": orders.map(double_cents, name="calls"),
        "batches": orders.map_batches(list_times, name="batches"),
    }
    for name, stream in results.items():
        stream.write(FileSink(Path(out, name)), name=f"write-{name}")
    by_buyer.to("visitors", Visitors(), fields=["buyer", "cents", "second"])
    builder.set_bolt("write-visitors", FileSink(Path(out, "visitors"))).shuffle_grouping("visitors")
    by_buyer.to("sorted", Sorted(), fields=["buyer", "second"])
    builder.set_bolt("write-sorted", FileSink(Path(out, "sorted"))).shuffle_grouping("sorted")
    builder.set_spout("rows", FileSpout(rows, outputs=["buyer", "second"], follow=follow))
    builder.set_bolt("batcher", Batcher(), config={"topology.tick.tuple.freq.secs": 1}).shuffle_grouping("rows")
    builder.set_bolt("write-held", FileSink(Path(out, "held"))).shuffle_grouping("batcher")
    return builder.create_topology()
