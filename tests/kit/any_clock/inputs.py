"""The seeded inputs of a run, the file of its results, and the functions that several jobs use."""

import asyncio
import json
from collections.abc import Callable
from dataclasses import asdict, dataclass
from random import Random
from typing import NamedTuple

from rainband import Sink
from rainband.sources import FileSpout, IterableSpout
from rainband.streams import StreamBuilder

KEYS = 20
NOON = 1_772_625_600
WITHIN_S = (-4, 12)


@dataclass
class Row:
    k: int
    n: int
    t: float


class Job(NamedTuple):
    build: Callable  # takes a `Run`, and returns a stream of tuples, or a topology that writes its own results
    model: Callable  # takes the rows of the three inputs, and returns the same tuples


class Lines(Sink):
    def __init__(self, path):
        self.path = path

    def write(self, tups, batch):
        with open(self.path, "a") as file:
            file.write("".join(tup["text"] + "\n" for tup in tups))


def as_text(result):
    return {"text": json.dumps(list(result))}


def append_line(path, result):
    with open(path, "a") as file:
        file.write(as_text(result)["text"] + "\n")


async def pass_slowly(row: Row) -> Row:
    if row.n % 200 < 3:
        await asyncio.sleep(0.01)
    return row


class Run:
    """The inputs of one run. Each is in order of time, and no two rows have the same time.

    Its number decides the workers, the sizes, the kinds of sources, and whether a slow step follows `b` and `c`.
    """

    def __init__(self, number, folder):
        dice = Random(number)
        self.folder = folder
        self.results = folder / "results"
        self.workers = 1 + number % 2
        self.is_slow = number // 2 % 2 == 1
        self.is_large = number // 4 % 4 == 3
        self.kinds = {name: dice.choice(["list", "list", "file", "files", "function"]) for name in "abc"}
        sizes = (2400, 1500, 1200) if self.is_large else (60, 40, 30)
        self.rows = {}
        for offset, (name, size) in enumerate(zip("abc", sizes, strict=True)):
            seconds = sorted(dice.sample(range(3 * sizes[0]), size))
            self.rows[name] = [Row(dice.randrange(KEYS), n, NOON + s + offset / 4) for n, s in enumerate(seconds)]
        self.builder = StreamBuilder("job", {"topology.workers": self.workers})

    def write_files(self, name, rows, count):
        (self.folder / name).mkdir()
        for part in range(count):
            start, end = part * len(rows) // count, (part + 1) * len(rows) // count
            lines = [json.dumps(row) + "\n" for row in rows[start:end]]
            (self.folder / name / f"{part}.jsonl").write_text("".join(lines))
        return str(self.folder / name / "*.jsonl")

    def source(self, name, is_dated=False, kind=None):
        rows = [asdict(row) for row in self.rows[name]]
        kind = kind or self.kinds[name]
        options = {"of": Row, "event_time": "t" if is_dated else None}
        if kind == "list":
            spout = IterableSpout(rows, **options)
        elif kind == "function":
            spout = IterableSpout(lambda: iter(rows), repeatable=True, **options)
        else:
            spout = FileSpout(self.write_files(name, rows, 3 if kind == "files" else 1), **options)
        stream = self.builder.source(spout, name=name)
        return stream.map(pass_slowly, max_in_flight=1, name=f"slow-{name}") if self.is_slow and name != "a" else stream

    def keyed(self, name, is_dated=False):
        return self.source(name, is_dated).key_by("k")

    def both(self):
        return self.source("a", True).merge(self.source("b", True)).key_by("k")


def numbers(pair):
    return pair.left.n, pair.right and pair.right.n


def first_item(pair):
    return pair[0]


def window_count(window):
    return window.key, int(window.start), window.value
