"""Every step that should forget reaches a plateau, with ever new keys, bad rows, restarts, deploys and rescalings.

To cover a new kind of step, add it to a table. The steps of a table share a job, because deploys take most of the time.
"""

import asyncio
import pickle
import re
from collections import Counter, deque
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

from rainband import (
    Last,
    ListState,
    LocalCluster,
    MapState,
    ReliableSpout,
    Sessions,
    Sliding,
    State,
    StatefulBolt,
    Tumbling,
)
from rainband.patterns import Pattern
from rainband.streams import StreamBuilder

TTL_S = 4
RATE = 25  # so that all rounds are alike, and each restart finds a bad row waiting
# `changed` and `to_copy` are parts of `by_key`, and their lengths only tell how long ago the last checkpoint was.
SKIPPED = {"__dict__", "__annotations__", "changed", "to_copy"}


class Rows(ReliableSpout):
    """Each key has two rows, apart from a few that return in every TTL. One row in a hundred is bad."""

    outputs = ("key", "cents", "at")
    now = None
    number = 0

    def position(self):
        return self.number

    def seek(self, position):
        self.number = position

    def next_tuple(self):
        while (number := self.number) < Rows.now() // 2 * 2 * RATE:
            key = number % (RATE * TTL_S) // 2 if number % 50 < 2 else number // 2
            self.number += 1
            self.emit([key, "n/a" if number % 100 == 77 else "300", number / RATE], message_id=number)


def cents(row):
    return int(row["cents"])


def add(total, row):
    return (total or 0) + cents(row), None


async def add_slowly(total, row):
    await asyncio.sleep(0.01)
    return add(total, row)


class Collections(StatefulBolt):
    total = State(0, ttl_s=TTL_S)
    items = ListState(maxlen=2, ttl_s=TTL_S)
    entries = MapState(ttl_s=TTL_S)

    def execute(self, tup):
        self.total += cents(tup)
        self.items.append(tup["at"])
        self.entries[tup["at"]] = True


class Blocking(Collections):
    blocking = True


class Timers(StatefulBolt):
    lateness_s = 0
    row = State(None, ttl_s=TTL_S)

    def execute(self, tup):
        self.row = {"cents": tup["cents"]}
        self.set_timer(tup.time + 1)
        self.set_real_timer(self.real_time() + 1)

    def on_timer(self, at, name):
        if self.row:
            cents(self.row)

    on_real_timer = on_timer


class InOrder(Collections):
    in_order = True
    lateness_s = 1


def bolt(kind):
    return lambda rows, name: rows.to(name, kind(), fields=list(Rows.outputs))


def thin_out(rows):
    """Keep a tenth of the keys, including the bad ones. On the virtual clock, each blocking call takes a pass."""
    return rows.values().filter(lambda row: row["key"] % 10 == 8).key_by("key")


def window(kind, **options):
    return lambda rows, name: rows.window(kind, **options).sum(cents, name=name)


@dataclass
class Order:
    id: int
    cents: str
    placed: datetime


def query(text):
    def to_order(row) -> Order:
        return Order(row["key"], row["cents"], datetime.fromtimestamp(row["at"], UTC))

    return lambda rows, name: rows._builder.sql(text, name=name, lateness_s=0, orders=rows.values().map(to_order))


EXPIRING = {
    "collections": bolt(Collections),
    "blocking": lambda rows, name: bolt(Blocking)(thin_out(rows), name),
    "first": lambda rows, name: rows.first(ttl_s=TTL_S, name=name),
    "with_state": lambda rows, name: rows.map_with_state(add, ttl_s=TTL_S, name=name),
    "in_place": lambda rows, name: rows.map_with_state(add, 0, ttl_s=TTL_S, in_place=True, name=name),
    "async": lambda rows, name: rows.map_with_state(add_slowly, ttl_s=TTL_S, name=name),
}
TIMED = {
    "async": EXPIRING["async"],
    "timers": bolt(Timers),
    "in_order": bolt(InOrder),
    "debounce": lambda rows, name: rows.debounce(2, name=name).values(),
}
WINDOWS = {
    "tumbling": window(Tumbling(TTL_S), lateness_s=0, early_s=1),
    "sliding": window(Sliding(TTL_S, 2), lateness_s=0),
    "sliding_rows": lambda rows, name: rows.window(Sliding(TTL_S, 2), lateness_s=0).collect(name=name),
    "sessions": window(Sessions(1), lateness_s=0),
    "top": lambda rows, name: rows.window(Tumbling(TTL_S), lateness_s=0).top(3, name=name),
    "last": lambda rows, name: rows.window(Last(2)).collect(name=name),
    "join": lambda rows, name: rows.left_join(rows.values().filter(cents).key_by("key"), (0, 1), 0, name=name),
    "pattern": lambda rows, name: rows.match(Pattern("rows", cents, times=3), 2, lateness_s=0, name=name),
}
TOTALS = "SELECT id, sum(cents::INT) AS cents FROM {} GROUP BY id, window_start"
QUERIES = {
    "hop": query(TOTALS.format("HOP(orders, placed, INTERVAL 2 SECOND, INTERVAL 4 SECOND)")),
    "session": query(TOTALS.format("SESSION(orders, placed, INTERVAL 1 SECOND)")),
    "frame": query(
        "SELECT id, sum(cents::INT) OVER (PARTITION BY id ORDER BY placed RANGE INTERVAL 1 SECOND PRECEDING) AS cents "
        "FROM orders"
    ),
    "join": query(
        "SELECT a.id, b.cents::INT AS cents FROM orders a LEFT JOIN orders b "
        "ON a.id = b.id AND b.placed BETWEEN a.placed AND a.placed + INTERVAL 2 SECOND"
    ),
}
# The steps, their event time, and the rounds of one TTL that reach the plateau: three, and the rest for retries.
# They are a multiple of four, because the queues peak once in each cycle of kills and rescalings.
JOBS = {
    "untimed": (EXPIRING, None, 4),
    "timed": (TIMED, "at", 8),
    "windows": (WINDOWS, "at", 4),
    "sql": (QUERIES, "at", 4),
}


def build(steps, event_time, config, tasks):
    config = {"topology.spout.wait.ms": 1000, "topology.checkpoint.interval.secs": 2, **config}
    builder = StreamBuilder("job", config=config, parallelism=tasks)
    rows = builder.source(Rows(), event_time=event_time, parallelism=1)
    for name, step in steps.items():
        results = step(rows.key_by("key"), name)
        if results is not None:
            results.component()
    return builder.create_topology()


def measure(engine, topology_id):
    """Count the rows of each state, the timers, and the entries of all containers that keep track of them."""
    sizes = Counter()
    for _, worker in engine.workers(topology_id):
        for task in worker.wiring.stateful.values():
            state, component = task.state, task.emitter.component
            owners = [task.time, task.time.expiry, task.retry_queue, state.scope, state.call, state.operator]
            for name, part in state.parts.items():
                sizes[component, name] += part.rows.size
                if name in ("pieces", "data"):  # SQL packs its rows into a fixed number of keys
                    sizes[component, "bytes"] += sum(len(pickle.dumps(row.value)) for row in part.rows.by_key.values())
                owners += [part, part.rows, getattr(part, "queue", None)]
            values = [getattr(owner, name, None) for owner in owners for name in dir(owner) if name not in SKIPPED]
            sizes[component, "queues"] += sum(len(value) for value in values if type(value) in (list, dict, set, deque))
    return sizes


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 8}], ids=["memory", "disk"])
@pytest.mark.parametrize("job", JOBS)
def test_state_reaches_a_plateau(monkeypatch, job, config):
    steps, event_time, rounds = JOBS[job]
    if job == "sql":
        monkeypatch.setattr("rainband.sql.running.keep.SWEEP_AFTER_ROWS", 0)
    narrow, wide = [build(steps, event_time, config, tasks) for tasks in (1, 2)]
    peaks = Counter()
    with LocalCluster(virtual_clock=True, check_values=False) as cluster:
        monkeypatch.setattr(Rows, "now", cluster.clock.now)
        running = cluster.submit(narrow)
        for number in range(1, 4 * rounds + 1):
            cluster.advance(TTL_S)
            peaks |= cluster.do(lambda engine: measure(engine, running.summary().topology_id))
            if number == rounds:
                early_peaks = peaks.copy()
            if number % 4 == 2:
                cluster.kill_worker()
            else:
                cluster.submit(wide if number % 4 == 3 else narrow, replace=True, wait_s=0)
        cluster.close(timeout_s=0)
    with_state = {re.split("[-.]", component)[0] for component, name in early_peaks if name != "queues"}
    assert with_state == steps.keys() - {"last"}  # whose keys are all finished
    assert {name: (early_peaks[name], peak) for name, peak in peaks.items() if peak > 1.25 * early_peaks[name]} == {}
