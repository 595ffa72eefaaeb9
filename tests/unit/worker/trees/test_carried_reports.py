"""The last tuples of a tree that leave a worker carry its report, so that it sends no ack."""

import pytest

from kit.bench import Bench
from kit.parts import Numbers, Pass, Poison, Twice
from rainband import TopologyBuilder
from rainband.messaging.links import frames


def chain(bad, ackers=None):
    """A worker for each component, and the addresses of those that send acks."""
    builder = TopologyBuilder("chain", config={"topology.acker.executors": ackers} if ackers else {})
    builder.set_spout("numbers", Numbers(300))
    builder.set_bolt("pass", Pass()).shuffle_grouping("numbers")
    builder.set_bolt("twice", Twice()).shuffle_grouping("pass")
    builder.set_bolt("last", Poison(frozenset(bad))).shuffle_grouping("twice")
    bench = Bench.placed(builder, {"pass": 1, "twice": 2, "last": 3}, workers=4)
    acking, send = set(), bench.hub.send

    def watch(source, target, frame):
        if frames.parse(frame).kind == frames.BATCH:
            acking.update(source for kind, _, _ in frames.records(frame) if kind == frames.ACKS)
        return send(source, target, frame)

    bench.hub.send = watch
    return bench, acking


@pytest.mark.parametrize("ackers", [None, 1])
@pytest.mark.parametrize("bad", [[], [7, 150]])
def test_only_the_last_worker_of_a_chain_sends_acks(bad, ackers):
    bench, acking = chain(bad, ackers)
    bench.run_drained()
    [spout] = bench.instances("numbers")
    assert acking == {bench.assignment.address(bench.slots[3])}
    assert sorted(spout.failed) == bad
    assert sorted(spout.acked) == [number for number in range(300) if number not in bad]
