"""What workers do when one of them is reported dead."""

import pytest

from kit.bench import Bench
from kit.parts import Numbers, Sink
from rainband import TopologyBuilder
from rainband.records.heartbeats import WorkerState


@pytest.fixture
def bench():
    builder = TopologyBuilder("peers")
    builder.set_spout("numbers", Numbers(6))
    builder.set_bolt("sink", Sink(), parallelism=2).shuffle_grouping("numbers")
    bench = Bench(builder.create_topology(), 3)
    bench.run_drained()
    return bench


def test_a_worker_forwards_a_death_to_its_peers(bench):
    informed, uninformed, dead = bench.alive.values()
    bench.kill(dead.slot)
    informed.peer_died(dead.slot, dead.incarnation, bench.clock.now())
    for _ in range(5):
        bench.round()
    assert uninformed.counters.get("peers_lost") == 1


def test_a_live_worker_that_its_peers_have_fenced_exits(bench):
    informed, _, fenced = bench.alive.values()
    informed.peer_died(fenced.slot, fenced.incarnation, bench.clock.now())
    for _ in range(10):
        bench.round()
    assert fenced.state is WorkerState.CRASHED
    assert "declared this one dead" in bench.look()[2].errors[0].error
