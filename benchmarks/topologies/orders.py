"""JSON orders are parsed into nested dicts with a datetime, and totaled for each user, exactly once."""

from __future__ import annotations

import json
import time
from datetime import datetime
from pathlib import Path
from typing import Any

import probe

from rainband import (
    Bolt,
    ReliableSpout,
    State,
    StatefulBolt,
    Topology,
    TopologyBuilder,
    TopologyContext,
    Tumbling,
    Tuple,
)
from rainband.streams import StreamBuilder


class Texts(ReliableSpout):
    """Emits the lines of a file, round and round."""

    outputs: tuple[str, ...] = ("text",)
    ignore_warnings = ("parallel-spout",)

    def __init__(self, directory: str, path: str) -> None:
        self.directory = directory
        self.path = path

    def open(self, context: TopologyContext) -> None:
        self.context = context
        self.texts = Path(self.path).read_text().splitlines()
        self.emitted = 0

    def next_tuple(self) -> None:
        number = self.emitted
        self.emitted = number + 1
        self.emit([self.texts[number % len(self.texts)]], message_id=number)

    def position(self) -> int:
        return self.emitted

    def seek(self, position: Any) -> None:
        self.emitted = position

    def deactivate(self) -> None:
        self.finish()

    def close(self) -> None:
        probe.save(self.directory, self.context, {"emitted": self.emitted})


class Trickle(Texts):
    """All tasks together emit `rate` rows a second, each with the current time."""

    outputs = ("user", "at")
    event_time = "at"

    def __init__(self, directory: str, path: str, rate: float) -> None:
        super().__init__(directory, path)
        self.rate = rate

    def next_tuple(self) -> None:
        tasks, index = len(self.context.tasks()), self.context.task_index
        now = time.time()
        turn = int((now * self.rate - index) // tasks)
        if turn > self.emitted:
            self.emitted = turn
            self.emit([(turn * tasks + index) % 1021, now], message_id=turn)


def parse(text: str) -> dict[str, Any]:
    order: dict[str, Any] = json.loads(text)
    order["at"] = datetime.fromisoformat(order["at"])
    return order


class Parse(Bolt):
    outputs = ("user", "order")

    def execute(self, tup: Tuple) -> None:
        order = parse(tup["text"])
        self.emit([order["user"], order])


class Total(StatefulBolt):
    cents = State(0)

    def execute(self, tup: Tuple) -> None:
        self.cents += tup["order"]["cents"]


def rows(directory: str, path: str, tasks: int) -> Topology:
    builder = TopologyBuilder("rows")
    builder.set_spout("texts", Texts(directory, path), parallelism=tasks)
    builder.set_bolt("parse", Parse(), parallelism=tasks).shuffle_grouping("texts")
    builder.set_bolt("total", Total(), parallelism=tasks).fields_grouping("parse", ["user"])
    return builder.create_topology()


def parse_row(row: dict[str, str]) -> dict[str, Any]:
    return parse(row["text"])


def add(cents: int, order: dict[str, Any]) -> tuple[int, None]:
    return cents + order["cents"], None


def ordered(directory: str, path: str, tasks: int) -> Topology:
    builder = StreamBuilder("ordered", parallelism=tasks)
    texts = builder.source(Texts(directory, path), name="texts", parallelism=tasks)
    orders = texts.map(parse_row, parallelism="source")
    orders.key_by("user").map_with_state(add, 0, name="total")
    return builder.create_topology()


def windowed(directory: str, path: str, tasks: int, rate: float) -> Topology:
    builder = StreamBuilder("windowed", parallelism=tasks)
    visits = builder.source(Trickle(directory, path, rate), name="visits", parallelism=tasks)
    counts = visits.key_by("user").window(Tumbling(1), lateness_s=0).count(name="count")
    counts.filter(lambda window: not window.value).print()
    return builder.create_topology()
