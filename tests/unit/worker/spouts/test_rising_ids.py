"""Where checkpoints replay, rising message ids are only counted. An id that is still pending is refused as before."""

import pytest

from rainband import ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.core.clock import VirtualClock
from rainband.messaging.links.memory_network import MemoryHub
from rainband.records.placement import Assignment, Placement, Slot, TopologyStatus
from rainband.runtime.checkpoints.files import MemoryStateFiles
from rainband.runtime.host.messages import CheckpointDone
from rainband.worker.host_interface import Surroundings
from rainband.worker.worker import Worker


class Rows(ReliableSpout):
    outputs = ("key",)

    def __init__(self, rows):
        self.rows, self.at = rows, 0

    def position(self):
        return self.at

    def seek(self, position):
        self.at = position

    def next_tuple(self):
        if self.at == len(self.rows):
            return self.finish()
        self.at += 1
        message_id, values = self.rows[self.at - 1]
        self.emit(values, message_id=message_id)


class Count(StatefulBolt):
    n = State(0)

    def execute(self, tup):
        self.n += 1


@pytest.mark.parametrize(
    ("ids", "refused"),
    [([1, 2, 3], 0), ([3, 2, 1], 0), ([1, 2, 1, 3], 1), ([1, 2, 2.0], 1), ([1, "a", 2, 1], 1), ([1, "bad row", 1], 2)],
)
def test_only_pending_ids_are_refused(ids, refused):
    builder = TopologyBuilder("ids")
    builder.set_spout("rows", Rows([(2, []) if name == "bad row" else (name, ["k"]) for name in ids]))
    builder.set_bolt("count", Count()).fields_grouping("rows", ["key"])
    made, clock, slot = builder.create_topology(), VirtualClock(100.0), Slot("host", 6700)
    placements = tuple(Placement(executor, slot, 1) for executor in made.plan.executors())
    assignment = Assignment("ids-1", 1, TopologyStatus.ACTIVE, placements, {"host": "127.0.0.1"})
    network = MemoryHub().network(assignment.address(slot))
    around = Surroundings(
        1, network, made.load, made.custom_grouping, 1, clock, virtual=True, alone=False, state_files=MemoryStateFiles()
    )
    worker = Worker(made.plan, assignment, slot, around)
    (spout,) = worker.wiring.local_spouts.values()
    for _ in range(20):
        clock.advance(0.001)
        worker.step(clock.now())
    assert spout.reliable.finished
    assert spout.reliable.counted == (3 if ids == [1, 2, 3] else 0)
    assert not spout.drained
    for _ in range(20):
        clock.advance(1)
        worker.step(clock.now())
        if part := worker.keeper.checkpoints.part:
            worker.keeper.confirm(CheckpointDone(part.number), clock.now())
    assert spout.drained
    count = spout.report(clock.now())
    assert (count.acked, count.dead_letters) == (len(ids) - refused, refused)
