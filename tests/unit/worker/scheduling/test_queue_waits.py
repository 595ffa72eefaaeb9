"""Waiting in a queue that moves is no timeout, but a forgotten tuple or a hung call is.

Times are in thirtieths of the message timeout, so they read as seconds under the default.
"""

import asyncio
from contextlib import contextmanager

import pytest

from rainband import Bolt, LocalCluster, ManualBolt, ReliableSpout, TopologyBuilder

SECOND = 0.05
CALLS = []
SERVER = []


class Rows(ReliableSpout):
    """Negative rows come first, and are fast."""

    outputs = ("n",)

    def __init__(self, count, fast):
        self.count, self.n = count, -fast

    def next_tuple(self):
        if self.n == self.count:
            self.finish()
            return
        self.emit([self.n], message_id=self.n)
        self.n += 1


class Slow(Bolt):
    outputs = ("n",)
    ignore_warnings = ("unused-option",)

    def __init__(self, seconds=2, at_once=1, hangs_at=None):
        self.seconds, self.max_in_flight, self.hangs_at = seconds, at_once, hangs_at

    async def execute(self, tup):
        if tup["n"] >= 0:
            CALLS.append(tup["n"])
            await asyncio.sleep(1e6 if tup["n"] == self.hangs_at else self.seconds * SECOND)
        self.emit(tup.values)


class Pooled(Bolt):
    """All tasks call one server, which works on two requests at a time."""

    def __init__(self, hangs_at=None):
        self.hangs_at = hangs_at

    async def execute(self, tup):
        if not SERVER:
            SERVER.append(asyncio.Semaphore(2))
        async with SERVER[0]:
            CALLS.append(tup["n"])
            await asyncio.sleep(1e6 if tup["n"] == self.hangs_at else 2 * SECOND)


class Batches(Bolt):
    batch_size, batch_timeout_s, max_in_flight = 500, 10 * SECOND, 1

    async def execute_batch(self, tups):
        CALLS.extend(tup["n"] for tup in tups)
        await asyncio.sleep(2 * SECOND)


class Split(Bolt):
    outputs = ("n",)

    def execute(self, tup):
        self.emit_many([tup.values] * 40)


class Gathers(ManualBolt):
    outputs = ("n",)

    def __init__(self, size=1, forgets=None):
        self.size, self.forgets, self.held = size, forgets, []

    def execute(self, tup):
        if tup["n"] != self.forgets:
            self.held.append(tup)
        if len(self.held) == self.size:
            for one in self.held:
                self.emit(one.values, anchors=[one])
                self.ack(one)
            self.held = []


@contextmanager
def chain(bolts, rows=40, fast=0, spouts=1, tasks=1, parallelism=1, workers=1, config=()):
    CALLS.clear()
    SERVER.clear()
    settings = {"topology.workers": workers, "topology.message.timeout.secs": 30 * SECOND, **dict(config)}
    builder = TopologyBuilder("slow", config=settings)
    sources = [f"rows{number}" for number in range(spouts)]
    for name in sources:
        builder.set_spout(name, Rows(rows, fast), tasks)
    for number, bolt in enumerate(bolts):
        declarer = builder.set_bolt(f"bolt{number}", bolt, parallelism)
        for name in sources:
            declarer.shuffle_grouping(name)
        sources = [f"bolt{number}"]
    with LocalCluster(virtual_clock=True, seed=1, burst=64) as cluster:
        yield cluster, cluster.submit(builder.create_topology())


SMALL_QUEUES = {"topology.executor.receive.buffer.size": 20}
MOVING = {
    "one worker": ([Slow()], {"rows": 64}, 64),
    "another worker": ([Slow()], {"workers": 2}, 40),
    "spout tasks": ([Slow()], {"rows": 15, "tasks": 3}, 45),
    "spouts on three workers": ([Slow()], {"rows": 15, "spouts": 3, "workers": 3}, 45),
    "separate acker": ([Slow()], {"rows": 64, "workers": 3, "config": {"topology.acker.executors": 1}}, 64),
    "turns slow": ([Slow(2, 2)], {"rows": 100, "fast": 1000}, 100),
    "two in a row": ([Slow(1), Slow(2)], {"workers": 3}, 80),
    "parallel tasks": ([Slow(4)], {"rows": 20, "tasks": 2, "parallelism": 2, "workers": 2}, 40),
    "long calls": ([Slow(20)], {"rows": 4, "workers": 2}, 4),
    "long calls in a row": ([Slow(12), Slow(20), Slow(12)], {"rows": 2, "workers": 2}, 6),
    "a row splits": ([Split(), Slow()], {"rows": 1}, 40),
    "no credit": ([Split(), Slow()], {"rows": 2, "workers": 3, "config": SMALL_QUEUES}, 80),
    "back-pressure": ([Slow(0.01, 16), Slow()], {"rows": 70, "workers": 3, "config": SMALL_QUEUES}, 140),
    "calls queue in a server": ([Pooled()], {"rows": 100}, 100),
    "tasks share a server": ([Pooled()], {"rows": 50, "tasks": 3, "parallelism": 3}, 150),
    "batches": ([Batches()], {"rows": 1000}, 1000),
    "gathered": ([Gathers(300), Slow(0, 64)], {"rows": 600}, 600),
}


@pytest.mark.slow
@pytest.mark.parametrize(("bolts", "options", "calls"), MOVING.values(), ids=MOVING)
def test_no_row_runs_twice(bolts, options, calls):
    with chain(bolts, **options) as (_, running):
        running.wait_drained(300 * SECOND)
        assert (running.statistics().timed_out, len(CALLS)) == (0, calls)


def test_latency_includes_the_wait():
    with chain([Slow(10)], rows=5) as (_, running):
        running.wait_drained(100 * SECOND)
        assert running.statistics().complete_s / SECOND == pytest.approx(10 + 20 + 30 + 40 + 50, rel=0.1)


STUCK = {
    "forgotten": ([Gathers(forgets=3), Slow(0, 64)], {}, 1),
    "forgotten beside slow rows": ([Gathers(forgets=3), Slow()], {}, 1),
    "hung call": ([Slow(2, 2, hangs_at=1)], {}, 1),
    "hung call in a server": ([Pooled(hangs_at=1)], {}, 1),
    "rows behind a hung call": ([Slow(hangs_at=1)], {"rows": 20, "workers": 2}, 19),
}


@pytest.mark.parametrize(("bolts", "options", "timeouts"), STUCK.values(), ids=STUCK)
def test_stuck_rows_time_out(bolts, options, timeouts):
    with chain(bolts, **options) as (cluster, running):
        cluster.advance(29 * SECOND)
        assert running.statistics().timed_out == 0
        cluster.advance(9 * SECOND)
        assert running.statistics().timed_out == timeouts
