"""Whatever dies, moves or starts again, aggregates whose senders combine give what a plain loop gives.

With RAINBAND_LONG there are 1,000 jobs instead of 12. `-k "[7]"` runs the one of seed 7.
"""

import contextlib
import math
from collections import defaultdict
from datetime import date
from decimal import Decimal
from random import Random
from statistics import mean

import pytest

from kit.placed import LONG
from rainband import Bolt, LocalCluster, ReliableSpout, Sink, TopologyBuilder, UsageError
from rainband.aggregates import Aggregate, Count, Max, Mean, Min, Sum

KEYS = ["ann", "", 1, 1.0, True, None, (1, "a"), b"x", date(2024, 2, 29), Decimal("2.5"), 1 << 70]
BAD = [None, math.nan]
FIELDS = ("number", "key", "n")


class Rows(ReliableSpout):
    """Emits bursts of many sizes, with pauses between them."""

    outputs = FIELDS

    def __init__(self, rows, is_dated):
        self.rows = rows
        self.event_time = "number" if is_dated else None

    def open(self, context):
        self.at, self.random = 0, Random(1)

    def next_tuple(self):
        if self.at == len(self.rows):
            self.finish()
        elif self.random.random() < 0.03:
            for row in self.rows[self.at : self.at + self.random.choice([1, 10, 70, 100])]:
                self.at += 1
                self.emit(row, message_id=row[0])

    def position(self):
        return self.at

    def seek(self, position):
        self.at = position


class Pass(Bolt):
    """Raises after its emit, the first time for some rows."""

    outputs = FIELDS

    def prepare(self, context):
        self.raised = set()

    def execute(self, tup):
        self.emit(tup.values)
        if tup["number"] % 37 == 0 and tup["number"] not in self.raised:
            self.raised.add(tup["number"])
            raise ConnectionError("away for a moment")


class PassSlowly(Pass):
    async def execute(self, tup):
        Pass.execute(self, tup)


class Numbers(Aggregate):
    """Changes its total before it raises."""

    def start(self):
        return []

    def add(self, total, tup):
        total.append(tup["number"])
        if not is_good(tup["n"]):
            raise ValueError("no number")
        return total

    def merge(self, total, other):
        return total + other

    def result(self, total):
        return sorted(total)


AGGREGATES = [
    (Count, len),
    (lambda: Sum("n"), lambda rows: sum([row[2] for row in rows])),
    (lambda: Min("n"), lambda rows: min([row[2] for row in rows])),
    (lambda: Max("n"), lambda rows: max([row[2] for row in rows])),
    (lambda: Mean("n"), lambda rows: pytest.approx(mean([row[2] for row in rows]))),
    (Numbers, lambda rows: [row[0] for row in rows]),
]


class Store(Sink):
    written = {}  # it outlives the workers, as a database does

    def __init__(self, name):
        self.name = name

    def write(self, tups, batch):
        self.written.setdefault(self.name, {}).setdefault(str(batch), [tup.values for tup in tups])


def written(name):
    return [row for batch in Store.written.get(name, {}).values() for row in batch]


def is_good(n):
    return n is not None and n == n


def rows_of(seed):
    random = Random(seed)
    keys = [*KEYS, *range(2, random.choice([3, 60]))]
    values = [*range(-50, 50), 0.5, -0.25, 1 << 40, *BAD]
    if seed // len(AGGREGATES) % 2:  # so that most partial results come from a tally, which spills at an unusual row
        keys.remove(Decimal("2.5"))
        values = values[: -len(BAD)] * 9 + BAD
    return [(number, random.choice(keys), random.choice(values)) for number in range(600)]


def job(seed, key):
    random = Random(f"job {seed}")
    config = {
        "topology.workers": random.choice([1, 2, 3]),
        "topology.checkpoint.interval.secs": random.choice([0.05, 0.3]),
        "topology.executor.receive.buffer.size": random.choice([8, 4096]),
        "topology.state.memory.mb": random.choice([None, 16]),
    }
    builder = TopologyBuilder("combining", {name: value for name, value in config.items() if value})
    builder.set_spout("rows", Rows(rows_of(seed), random.random() < 0.5))
    sender = random.choice(["rows", "pass", "pass"])
    builder.set_bolt("pass", random.choice([Pass, PassSlowly])(), 2).shuffle_grouping("rows")
    aggregate = AGGREGATES[seed % len(AGGREGATES)][0]()
    aggregate.max_retries, aggregate.waits_for_outages = 1, False
    aggregate.updates = "latest"
    total = builder.set_bolt("total", aggregate, random.choice([1, 3]))
    total.fields_grouping(sender, key) if key else total.global_grouping(sender)
    builder.set_bolt("store", Store("totals")).global_grouping("total")
    builder.set_bolt("letters", Store("letters")).global_grouping("total", stream="dead_letters")
    return builder.create_topology()


@pytest.mark.parametrize("seed", range(1000 if LONG else 12))
def test_every_row_counts_once_or_is_one_dead_letter(seed, monkeypatch):
    if seed % 5:  # a test kit sees each call, so only without one do partial results take the shortest way
        monkeypatch.setattr("rainband.local.engine.RecordingInstruments", lambda *_: None)
    Store.written.clear()
    random = Random(f"trouble {seed}")
    key = random.choice([["key"], ["key"], []])
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(job(seed, key))
        for _ in range(4):
            cluster.advance(random.choice([0.01, 0.05, 0.2, 0.5]))
            trouble = random.choice(["death", "death", "move", "more tasks", "deploy"])
            if trouble == "death":
                with contextlib.suppress(UsageError):  # the last one may have left no worker yet
                    cluster.kill_worker()
            elif trouble == "move":
                running.rebalance(workers=random.choice([1, 2, 3]))
            elif trouble == "more tasks":
                tasks = running.statistics().components["total"].tasks
                running.rebalance(parallelism={"total": tasks + 1}, wait_s=random.choice([0, None]))
            else:
                running = cluster.submit(job(seed, key), replace=True, wait_s=random.choice([0, None]))
        running.wait_drained(120)
    make, expected = AGGREGATES[seed % len(AGGREGATES)]
    by_key, bad = defaultdict(list), []
    for row in rows_of(seed):
        (by_key[row[1:2] if key else ()] if make is Count or is_good(row[2]) else bad).append(row)
    totals, letters = written("totals"), written("letters")
    assert {row[:-1]: row[-1] for row in totals} == {key: expected(rows) for key, rows in by_key.items()}
    assert sorted([letter[2][0] for letter in letters]) == [row[0] for row in bad]
