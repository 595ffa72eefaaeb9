"""`python jobs.py NAME...` runs these jobs on one worker, and prints CPU microseconds per row and a checksum for each.

The jobs in classes also run on earlier releases, so streams are imported where they are used.
"""

from __future__ import annotations

import itertools
import json
import random
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import psutil

import rainband as rb

ROWS = 300_000
WINDOWS = {"tumbling": rb.Tumbling(1), "sliding": rb.Sliding(5, every_s=1)}


@dataclass
class View:
    page: str
    at: float


class Views(rb.ReliableSpout):
    """Ten thousand in each second of event time. Pages follow Zipf's law with this `skew`."""

    outputs = ("page", "at")
    event_time = "at"

    def __init__(self, rows: int = ROWS, pages: int = 1000, skew: int = 1, seed: int = 1) -> None:
        self.rows, self.pages, self.skew, self.seed, self.next = rows, pages, skew, seed, 0

    def open(self, context: rb.TopologyContext) -> None:
        weights = list(itertools.accumulate(1 / rank**self.skew for rank in range(1, self.pages + 1)))
        names = [f"page{number}" for number in range(self.pages)]
        self.chosen = random.Random(self.seed).choices(names, cum_weights=weights, k=self.rows)

    def next_tuple(self) -> None:
        if self.next == self.rows:
            self.finish()
        else:
            self.next += 1
            self.emit([self.chosen[self.next - 1], self.next / 10_000], message_id=self.next)

    def position(self) -> int:
        return self.next

    def seek(self, position: int) -> None:
        self.next = position


class Total(rb.Sink):
    def __init__(self, folder: str) -> None:
        self.folder = folder

    def write(self, tups: Sequence[rb.Tuple], batch: str) -> None:
        Path(self.folder, batch).write_text(str(sum([tup["value"] ** 2 for tup in tups])))


class CountWindow(rb.WindowedBolt):
    outputs = ("key", "value", "start", "end")
    lateness_s = 0
    views = rb.State(0)

    def __init__(self, window: object) -> None:
        self.window = window

    def execute(self, tup: rb.Tuple) -> None:
        self.views += 1

    def execute_window(self, window: rb.Window) -> None:
        self.emit([*self.key, self.views, window.start, window.end])


class Pairs(rb.JoinBolt):
    outputs = ("key", "value")
    left, right = "views", "others"
    within_s = (0, 1)
    lateness_s = 0

    def match(self, left: rb.Tuple, right: rb.Tuple) -> None:
        self.emit([*self.key, 1])


class Upper(rb.Bolt):
    outputs = ("page",)

    def execute(self, tup: rb.Tuple) -> None:
        self.emit([tup["page"].upper()])


class NotHome(rb.Bolt):
    outputs = ("page",)

    def execute(self, tup: rb.Tuple) -> None:
        if tup["page"] != "PAGE1":
            self.emit(tup.values)


class Count(rb.StatefulBolt):
    outputs = ("key", "value")
    views = rb.State(0)

    def execute(self, tup: rb.Tuple) -> None:
        self.views += 1
        if self.views % 100 == 0:
            self.emit([*self.key, self.views])


def in_classes(job: str) -> rb.TopologyBuilder:
    builder = rb.TopologyBuilder(job)
    if job == "join":
        builder.set_spout("views", Views(ROWS // 2, 20_000, skew=0))
        builder.set_spout("others", Views(ROWS // 2, 20_000, skew=0, seed=2))
        builder.set_bolt("results", Pairs()).fields_grouping("views", ["page"]).fields_grouping("others", ["page"])
        return builder
    builder.set_spout("views", Views())
    if job in WINDOWS:
        builder.set_bolt("results", CountWindow(WINDOWS[job])).fields_grouping("views", ["page"])
    else:
        builder.set_bolt("upper", Upper()).shuffle_grouping("views")
        builder.set_bolt("not-home", NotHome()).shuffle_grouping("upper")
        builder.set_bolt("results", Count()).fields_grouping("not-home", ["page"])
    return builder


def as_stream(job: str, sink: Total) -> rb.TopologyBuilder:
    from rainband.streams import StreamBuilder

    builder = StreamBuilder(f"{job}-stream")
    views = builder.source(Views(), of=View)
    if job in WINDOWS:
        views.key_by(lambda view: view.page).window(WINDOWS[job], lateness_s=0).count().to("total", sink)
    else:
        pages = views.map(lambda view: view.page.upper()).filter(lambda page: page != "PAGE1")
        pages.key_by(lambda page: page).count().filter(lambda counted: counted[1] % 100 == 0).to("total", sink)
    return builder


def run(cluster: rb.LocalCluster, name: str, folder: str) -> tuple[float, int]:
    if name.endswith("-stream"):
        builder = as_stream(name.removesuffix("-stream"), Total(folder))
    else:
        builder = in_classes(name)
        builder.set_bolt("total", Total(folder)).shuffle_grouping("results")
    running = cluster.submit(builder.create_topology(), active=False)
    ready = running.wait_until(lambda found: any(worker.state == "RUNNING" for worker in found.workers), 120)
    worker = psutil.Process(ready.workers[0].pid)
    before = sum(worker.cpu_times()[:2])
    running.activate()
    running.wait_drained(300)
    used = sum(worker.cpu_times()[:2]) - before
    running.kill()
    return round(used / ROWS * 1e6, 2), sum(int(path.read_text()) for path in Path(folder).iterdir())


if __name__ == "__main__":
    with rb.LocalCluster(processes=True, supervisors=1) as local, tempfile.TemporaryDirectory() as home:
        print(json.dumps({name: run(local, name, tempfile.mkdtemp(dir=home)) for name in sys.argv[1:]}))
