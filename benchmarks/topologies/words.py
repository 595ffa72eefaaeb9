"""Word count: 1 spout with the lines of a file in memory, 2 split by shuffle, 2 count by fields."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import probe

from rainband import (
    Bolt,
    State,
    StatefulBolt,
    Topology,
    TopologyBuilder,
    TopologyContext,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
    aggregates,
)


class Lines(probe.Source):
    """The lines, round and round."""

    outputs = ("line",)

    def __init__(self, directory: str, acking: bool, path: str) -> None:
        super().__init__(directory, acking)
        self.path = path

    def make_rows(self, context: TopologyContext) -> list[list[Any]]:
        with Path(self.path).open(encoding="utf-8", newline="\n") as file:
            return [[line.rstrip("\n")] for line in file]


class LinesBatch(Lines):
    """Many lines in a call."""

    def next_tuple(self) -> None:
        self.next_batch()


class DatedLines(Lines):
    """The time of a line is the moment at which it is read."""

    def event_time(self, values: Sequence[Any], stream: str) -> float:
        return time.time()


class Split(Bolt):
    """A line into its words."""

    outputs = ("word",)

    def execute(self, tup: Tuple) -> None:
        for word in tup["line"].split():
            self.emit([word])


class SplitIntoDicts(Split):
    """Emits each word as a dict."""

    def execute(self, tup: Tuple) -> None:
        for word in tup["line"].split():
            self.emit({"word": word})


class Count(Bolt):
    """How often each word came."""

    def __init__(self, directory: str) -> None:
        self.directory = directory

    def prepare(self, context: TopologyContext) -> None:
        self.context = context
        self.counts: dict[str, int] = {}

    def execute(self, tup: Tuple) -> None:
        word = tup["word"]
        self.counts[word] = self.counts.get(word, 0) + 1

    def cleanup(self) -> None:
        probe.save(self.directory, self.context, {"counts": self.counts})


class SplitBatch(Bolt):
    """Many lines at once into their words."""

    outputs = ("word",)

    def execute_batch(self, tups: Sequence[Tuple]) -> None:
        self.emit_many([(word,) for tup in tups for word in tup.values[0].split()])


class CountBatch(Bolt):
    """Counts many words at once."""

    def __init__(self, directory: str) -> None:
        self.directory = directory

    def prepare(self, context: TopologyContext) -> None:
        self.context = context
        self.counts: Counter[str] = Counter()

    def execute_batch(self, tups: Sequence[Tuple]) -> None:
        self.counts.update([tup.values[0] for tup in tups])

    def cleanup(self) -> None:
        probe.save(self.directory, self.context, {"counts": self.counts})


class CountState(StatefulBolt):
    """How often each word came, kept as state: exactly once."""

    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1


class CountBySecond(WindowedBolt):
    """How often each word came in each second."""

    outputs = ("word", "count")
    window = Tumbling(1)
    lateness_s = 0
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, self.count])


class Total(probe.Sink):
    """Adds up what was counted."""

    def execute(self, tup: Tuple) -> None:
        self.reached += tup["count"]


def by_second(directory: str, path: str) -> Topology:
    """Words are counted by second."""
    builder = TopologyBuilder("window-count")
    builder.set_spout("lines", DatedLines(directory, True, path))
    builder.set_bolt("split", Split(), parallelism=2).shuffle_grouping("lines")
    builder.set_bolt("count", CountBySecond(), parallelism=2).fields_grouping("split", ["word"])
    builder.set_bolt("total", Total(directory)).shuffle_grouping("count")
    return builder.create_topology()


def topology(directory: str, acking: str, path: str, door: str, spouts: str = "1", bolts: str = "2") -> Topology:
    """`door`: "each" for emit and execute, "batch" for emit_many and execute_batch, "state" to count with state,
    "combined" to count with `aggregates.Count`, "dicts" to emit dicts.
    """
    builder = TopologyBuilder("word-count")
    lines = LinesBatch if door == "batch" else Lines
    builder.set_spout("lines", lines(directory, acking == "yes", path), parallelism=int(spouts))
    split = {"batch": SplitBatch(), "dicts": SplitIntoDicts()}.get(door, Split())
    counts = {"batch": CountBatch(directory), "state": CountState(), "combined": aggregates.Count()}
    count = counts.get(door, Count(directory))
    builder.set_bolt("split", split, parallelism=int(bolts)).shuffle_grouping("lines")
    builder.set_bolt("count", count, parallelism=int(bolts)).fields_grouping("split", ["word"])
    return builder.create_topology()
