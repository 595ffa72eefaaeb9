"""Tuples of a batch that raised are tried alone, but not for ever while a database is away."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from kit.bench import Bench
from kit.parts import Numbers
from rainband.core.clock import VirtualClock
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import Bolt
from rainband.topology.context import TopologyContext
from rainband.topology.tuples import Tuple


class Away(Bolt):
    """Each call waits half a second for a database that does not answer."""

    def prepare(self, context: TopologyContext) -> None:
        self.sizes: list[int] = []

    def execute_batch(self, tups: Sequence[Tuple]) -> None:
        self.sizes.append(len(tups))
        CLOCK[0].advance(0.5)
        raise ConnectionError("no answer")


class BlockingAway(Away):
    blocking = True


CLOCK: list[VirtualClock] = []


@pytest.mark.parametrize("bolt", [Away(), BlockingAway()], ids=["plain", "blocking"])
def test_the_rest_of_a_batch_fails_when_it_is_not_the_fault_of_a_tuple(bolt: Bolt) -> None:
    config: dict[str, object] = {"topology.batch.size": 64, "topology.batch.timeout.ms": 1000}
    builder = TopologyBuilder("away", config=config)
    builder.set_spout("numbers", Numbers(64))
    builder.set_bolt("bolt", bolt).shuffle_grouping("numbers")
    bench = Bench(builder.create_topology(), 1)
    CLOCK[:] = [bench.clock]
    bench.run_drained()
    (made,) = bench.instances("bolt")
    sizes = made.sizes  # type: ignore[attr-defined]
    assert sizes[0] == 64
    assert 3 <= len(sizes) <= 40
    assert (bench.total("bolt", "failed"), bench.total("bolt", "executed")) == (64, 64)
    assert bench.total("numbers", "failed") == 64
