"""Bolts that hold tuples get what they wait for, wherever they run; those with a queue get no more than before."""

from __future__ import annotations

import asyncio

import pytest

from kit.bench import Bench
from kit.parts import Numbers, Pass, Sink
from rainband.errors import WireError
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import Bolt, ManualBolt
from rainband.topology.context import TopologyContext
from rainband.topology.tuples import Tuple
from rainband.worker.trees.backlog import Backlogs
from rainband.worker.trees.pending_limit import START

BATCH = 3000
ENDLESS = 10_000_000


class Writer(ManualBolt):
    """Acks when it has BATCH tuples."""

    def prepare(self, context: TopologyContext) -> None:
        self.rows: list[Tuple] = []

    def execute(self, tup: Tuple) -> None:
        self.rows.append(tup)
        if len(self.rows) == BATCH:
            for row in self.rows:
                self.ack(row)
            self.rows = []


class Calls(Bolt):
    """Each tuple takes a second, `ahead` of them at a time."""

    def __init__(self, ahead: int) -> None:
        self.max_in_flight = ahead

    async def execute(self, tup: Tuple) -> None:
        await asyncio.sleep(1)


def bench_of(last: Bolt, pass_at: int, last_at: int) -> Bench:
    """numbers -> pass -> last, the numbers in the first of three workers."""
    builder = TopologyBuilder("held")
    builder.set_spout("numbers", Numbers(ENDLESS))
    builder.set_bolt("pass", Pass()).shuffle_grouping("numbers")
    builder.set_bolt("last", last).shuffle_grouping("pass")
    return Bench.placed(builder, {"pass": pass_at, "last": last_at}, workers=3)


WHERE = pytest.mark.parametrize(("pass_at", "last_at"), [(0, 0), (0, 1), (1, 0), (1, 2)])


@WHERE
def test_a_bolt_that_gathers_gets_what_it_waits_for_at_once(pass_at: int, last_at: int) -> None:
    bench = bench_of(Writer(), pass_at, last_at)
    bench.run(lambda: bench.total("numbers", "acked") >= 2 * BATCH, rounds=1500)
    assert bench.total("numbers", "failed") == 0


@pytest.mark.slow
def test_also_where_another_spout_keeps_the_workers_busy() -> None:
    builder = TopologyBuilder("busy", config={"topology.executor.receive.buffer.size": 64})
    builder.set_spout("numbers", Numbers(BATCH))
    builder.set_spout("flood", Numbers(ENDLESS, tracked=False))
    builder.set_bolt("writer", Writer()).shuffle_grouping("numbers")
    builder.set_bolt("sink", Sink()).shuffle_grouping("flood")
    bench = Bench.placed(builder, {"writer": 1, "sink": 1})
    bench.run(lambda: bench.total("numbers", "acked") == BATCH, rounds=2000)


@WHERE
def test_many_calls_at_once_are_all_used(pass_at: int, last_at: int) -> None:
    bench = bench_of(Calls(ahead=500), pass_at, last_at)
    bench.run(lambda: sum(beat.in_flight for beat in bench.look()) >= 500, rounds=900)


@WHERE
def test_what_waits_for_a_slow_bolt_brings_no_more(pass_at: int, last_at: int) -> None:
    bench = bench_of(Calls(ahead=1), pass_at, last_at)
    for _ in range(3000):
        bench.round()
        assert bench.alive[bench.slots[0]].tracker.pending_count <= START


def test_what_is_no_question_is_refused() -> None:
    backlogs = Backlogs(list, lambda peer, kind, message: None)
    for payload in (b"", b"\x01", b"\x92\xc0\xc3"):
        with pytest.raises(WireError, match="bad question"):
            backlogs.hear("127.0.0.1:2", payload, 0.0)
