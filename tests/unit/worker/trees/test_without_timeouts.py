"""Without message timeouts, an acker task keeps each tree for as long as its spout waits for it, and no longer."""

import asyncio

import pytest

from kit.bench import Bench
from kit.parts import Numbers
from rainband import Bolt, FailTuple, TopologyBuilder


class Slow(Bolt):
    async def execute(self, tup):
        await asyncio.sleep(6)


class FailsOdd(Bolt):
    def execute(self, tup):
        if tup[0] % 2:
            raise FailTuple("odd")


@pytest.mark.parametrize("acker_worker", [0, 1])
@pytest.mark.parametrize("slow_worker", [0, 2], ids=["late init", "late report"])
def test_slow_rows_are_acked_and_failed_ones_forgotten(acker_worker, slow_worker):
    config = {
        "topology.enable.message.timeouts": False,
        "topology.message.timeout.secs": 1,
        "topology.acker.executors": 1,
    }
    builder = TopologyBuilder("job", config=config)
    builder.set_spout("numbers", Numbers(4))
    builder.set_bolt("slow", Slow()).shuffle_grouping("numbers")
    builder.set_bolt("check", FailsOdd()).shuffle_grouping("numbers")
    bench = Bench.placed(builder, {"slow": slow_worker, "check": 1, "__acker": acker_worker}, workers=3)
    for _ in range(120):
        bench.clock.advance(0.1)
        bench.round()
    assert (bench.total("numbers", "acked"), bench.total("numbers", "failed")) == (2, 2)
    assert [len(ledger) for worker in bench.alive.values() for ledger in worker.tracker.ledgers.values()] == [0]
