"""The jobs on rainband, exactly once, with a checkpoint each second."""

import operator
from typing import Any

from jobs import ROLLING, ROWS_PER_S, SHUFFLES, STATES, VALUES, Meter, count_first_rows, keys_and_values

from rainband import (
    InPlaceState,
    Last,
    ReliableSpout,
    Sliding,
    State,
    StatefulBolt,
    Topology,
    TopologyContext,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
)
from rainband.streams import StreamBuilder

HOUR = Sliding(3600, every_s=10)


class Rows(ReliableSpout):
    outputs = ("key", "value", "at")
    event_time = "at"
    ignore_warnings = ("parallel-spout",)
    index = 0

    def __init__(self, job: str, meter: Meter) -> None:
        self.job, self.meter = job, meter

    def open(self, context: TopologyContext) -> None:
        self.keys, self.values = keys_and_values(self.job)

    def next_tuple(self) -> None:
        n = self.index
        if n % 100 == 0:
            self.meter.note(n)
        self.emit([self.keys[n % len(self.keys)], self.values[n % VALUES], n / ROWS_PER_S], message_id=n)
        self.index = n + 1

    def position(self) -> int:
        return self.index

    def seek(self, position: int) -> None:
        self.index = position


class Count(StatefulBolt):
    count = State(0)

    def execute(self, tup: Tuple) -> None:
        self.count += 1


class Keep(StatefulBolt):
    def __init__(self, state: str) -> None:
        make, self.change = STATES[state]
        self.kept = State(make())

    def execute(self, tup: Tuple) -> None:
        self.change(self.kept, tup[1])


class KeepInPlace(StatefulBolt):
    def __init__(self, state: str) -> None:
        make, change = STATES[state]
        self.kept: Any = InPlaceState(make(), lambda kept, value: (kept, change(kept, value)))

    def execute(self, tup: Tuple) -> None:
        self.kept.apply(tup[1])


class Gather(WindowedBolt):
    def __init__(self, window: Sliding | Last, lateness_s: float | None = None) -> None:
        self.window, self.lateness_s = window, lateness_s

    def execute_window(self, window: Window) -> None:
        assert window.tuples


class Total(WindowedBolt):
    window, lateness_s = HOUR, 1
    total = State(0)

    def execute(self, tup: Tuple) -> None:
        self.total += tup[1]

    def execute_window(self, window: Window) -> None:
        pass


def add(total: int, row: Tuple) -> int:
    return total + row["value"]


WINDOWS = {
    "sliding-rows": Gather(Sliding(600, every_s=10), 1),
    "last-rows": Gather(Last(100, every=1)),
    "sliding-execute": Total(),
}
STREAMS = {
    "tumbling": lambda rows: rows.window(Tumbling(60), 1).sum("value"),
    "sliding": lambda rows: rows.window(HOUR, 1).aggregate(0, add, operator.add),
    "last-mean": lambda rows: rows.window(Last(100, every=1)).mean("value"),
}


def bolt_of(job: str) -> StatefulBolt:
    if job.endswith("-in-place"):
        return KeepInPlace(job.removesuffix("-in-place"))
    state = job.partition("/")[0]
    return Keep(state) if state in STATES else WINDOWS.get(job, Count())


def topology(job: str, folder: str, seconds: float) -> Topology:
    workers = 2 if job in SHUFFLES else 1
    builder = StreamBuilder("ordinary", {"topology.workers": workers})
    builder.set_spout("rows", Rows(job, Meter(folder, seconds, count_first_rows(job))), parallelism=workers)
    if job in ROLLING:
        ranges = {ROLLING[job].range_s: ROLLING[job].aggregates}
        builder.stream("rows").key_by("key").rolling(ranges, lateness_s=1).filter(lambda result: False).print()
    elif job in STREAMS:
        STREAMS[job](builder.stream("rows").key_by("key")).filter(lambda result: False).print()
    else:
        builder.set_bolt("step", bolt_of(job), parallelism=workers).fields_grouping("rows", ["key"])
    return builder.create_topology()
