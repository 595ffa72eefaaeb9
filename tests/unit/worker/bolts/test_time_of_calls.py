"""What a bolt beside the loop costs: the time of its calls, not that of handing them over, and what waits for them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Sequence

import pytest

from kit.bench import Bench
from kit.parts import Numbers, ReliableNumbers
from rainband.core.clock import VirtualClock
from rainband.core.metrics.histogram import quantile
from rainband.local.cluster import LocalCluster
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import Bolt
from rainband.topology.context import TopologyContext
from rainband.topology.tuples import Tuple


class Blocks(Bolt):
    """Ten milliseconds of the machine's time."""

    blocking = True

    def execute(self, tup: Tuple) -> None:
        CLOCK[0].advance(0.01)


class Awaits(Bolt):
    """Ten milliseconds, in which others go on."""

    async def execute(self, tup: Tuple) -> None:
        await asyncio.sleep(0.01)


CLOCK: list[VirtualClock] = []


@pytest.mark.parametrize("bolt", [Blocks(), Awaits()], ids=["blocking", "async"])
def test_the_time_of_a_call_is_counted_from_its_start_to_its_end(bolt: Bolt) -> None:
    builder = TopologyBuilder("slow")
    builder.set_spout("numbers", ReliableNumbers(20))
    builder.set_bolt("bolt", bolt).shuffle_grouping("numbers")
    bench = Bench(builder.create_topology(), 1)
    CLOCK[:] = [bench.clock]
    bench.run_drained()
    (count,) = [task for beat in bench.beats for task in beat.tasks if task.component == "bolt"]
    assert count.executed == 20
    assert count.execute_s == pytest.approx(0.2, rel=0.2)
    assert quantile(count.latency, 0.5) == pytest.approx(0.01, rel=0.2)


class Holds(Bolt):
    """Begins one call, and goes on when the test says so."""

    blocking = True

    def execute(self, tup: Tuple) -> None:
        GO.wait(10)


GO = threading.Event()


def test_what_waits_for_a_thread_is_queued() -> None:
    builder = TopologyBuilder("holds")
    builder.set_spout("numbers", ReliableNumbers(100))
    builder.set_bolt("holds", Holds()).shuffle_grouping("numbers")
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        try:
            running.wait_until(lambda seen: seen.components["holds"].queued == seen.pending - 1 > 0, 10)
        finally:
            GO.set()
        done = running.wait_drained(10).components["holds"]
        assert (done.queued, done.executed) == (0, 100)


class Commits(Bolt):
    """A commit takes 50 ms, however many rows it has."""

    def prepare(self, context: TopologyContext) -> None:
        self.sizes: list[int] = []

    def execute_batch(self, tups: Sequence[Tuple]) -> None:
        self.sizes.append(len(tups))
        CLOCK[0].advance(0.05)


class BlockingCommits(Commits):
    blocking = True


class AsyncCommits(Commits):
    async def execute_batch(self, tups: Sequence[Tuple]) -> None:  # type: ignore[override]
        self.sizes.append(len(tups))
        await asyncio.sleep(0.05)


@pytest.mark.parametrize("at", [0, 1])
@pytest.mark.parametrize("bolt", [Commits(), BlockingCommits(), AsyncCommits()], ids=["plain", "blocking", "async"])
def test_batches_are_full_when_there_is_enough(bolt: Bolt, at: int) -> None:
    builder = TopologyBuilder("commits")
    builder.set_spout("numbers", Numbers(10_000_000, tracked=False))
    builder.set_bolt("bolt", bolt).shuffle_grouping("numbers")
    bench = Bench.placed(builder, {"bolt": at})
    CLOCK[:] = [bench.clock]
    for _ in range(300):
        bench.round()
    (made,) = bench.instances("bolt")
    sizes = made.sizes  # type: ignore[attr-defined]
    assert len(sizes) >= 8
    assert set(sizes[len(sizes) // 2 :]) == {1024}
