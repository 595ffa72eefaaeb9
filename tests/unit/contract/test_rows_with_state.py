"""In a topology with state, each row is accounted for: it is pending until a checkpoint has it, and none is lost."""

from __future__ import annotations

import pytest

from rainband import LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder, Tuple


class Numbers(ReliableSpout):
    outputs = ("number",)

    def open(self, context: object) -> None:
        self.last = 0

    def next_tuple(self) -> None:
        self.last += 1
        self.emit([self.last], message_id=self.last)


class Seekable(Numbers):
    def position(self) -> int:
        return self.last

    def seek(self, position: int) -> None:
        self.last = position


class Total(StatefulBolt):
    total = State(0)

    def execute(self, tup: Tuple) -> None:
        self.total += tup["number"]


@pytest.mark.slow
@pytest.mark.parametrize("spout", [Numbers, Seekable])
def test_no_row_is_lost_while_checkpoints_go_on_nor_when_a_worker_dies(spout: type[Numbers]) -> None:
    builder = TopologyBuilder("total", config={"topology.workers": 2, "topology.max.spout.pending": 5})
    builder.set_spout("numbers", spout())
    builder.set_bolt("total", Total(), parallelism=2).fields_grouping("numbers", ["number"])
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        running = cluster.submit(builder.create_topology())
        for killed in (False, True):
            if killed:
                cluster.kill_worker("total")
            for _ in range(6):
                cluster.advance(0.7)
                now = running.statistics()
                assert (now.lost, now.emitted) == (0, now.acked + now.pending)
            assert now.acked > 0
            assert now.pending > 0
