"""Slow calls on a worker's loop delay neither earlier results nor the news that their queue moves."""

import pytest

from rainband import Bolt, ManualBolt, Spout, State, StatefulBolt, TopologyBuilder
from rainband.core.clock import VirtualClock
from rainband.messaging.links.memory_network import MemoryHub
from rainband.records.placement import Assignment, Placement, Slot, TopologyStatus
from rainband.worker.host_interface import Surroundings
from rainband.worker.worker import Worker

STEP_S = 0.5


class TwoWorkers:
    """`busy` runs the named components. While one of them is in a slow call, the `other` worker goes on."""

    def __init__(self, builder, names, **options):
        topology, hub = builder.create_topology(), MemoryHub()
        self.clock = VirtualClock(1.0)
        self.delays, self.acked, self.failed = [], [], []
        slots = [Slot("here", 1), Slot("here", 2)]
        placements = tuple(Placement(one, slots[one.component in names], 1) for one in topology.plan.executors())
        assignment = Assignment("job-1", 1, TopologyStatus.ACTIVE, placements, {"here": "127.0.0.1"}, 1)

        def load(name):
            instance = topology.load(name)
            instance.world = self
            return instance

        def worker_on(slot):
            network = hub.network(assignment.address(slot))
            surroundings = Surroundings(slot.port, network, load, None, slot.port, self.clock, alone=False, **options)
            return Worker(topology.plan, assignment, slot, surroundings)

        self.other, self.busy = map(worker_on, slots)

    def spend(self, seconds):
        for _ in range(round(seconds / STEP_S)):
            for _ in range(3):
                self.other.step(self.clock.now())
            self.clock.advance(STEP_S)

    def run_until(self, condition):
        for _ in range(500):
            self.busy.step(self.clock.now())
            self.other.step(self.clock.now())
            self.clock.advance(0.01)
            if condition():
                break


class Rows(Spout):
    outputs = ("at",)
    emitted = 0

    def __init__(self, count, seconds=0):
        self.count, self.seconds = count, seconds

    def next_tuple(self):
        is_connected = self.world.clock.now() > 1.1
        if self.emitted < self.count and is_connected:
            self.emitted += 1
            self.world.spend(self.seconds)
            self.emit([self.world.clock.now()], message_id=self.emitted)

    def ack(self, message_id):
        self.world.acked.append(message_id)

    def fail(self, message_id):
        self.world.failed.append(message_id)


class Model(Bolt):
    outputs = ("at",)

    def __init__(self, seconds):
        self.seconds = seconds

    def execute(self, tup):
        self.world.spend(self.seconds)
        self.emit([self.world.clock.now()])


class Pass(Bolt):
    outputs = ("at",)

    def execute(self, tup):
        self.emit(tup.values)


class Last(Bolt):
    def execute(self, tup):
        self.world.delays.append(self.world.clock.now() - tup["at"])


class StatefulLast(StatefulBolt):
    unused = State(0)
    execute = Last.execute


@pytest.mark.parametrize("last", [Last, StatefulLast])
@pytest.mark.parametrize("beside", [(), ("first",), ("first", "second", "last")])
@pytest.mark.parametrize("slow", ["spout", "task", "tasks"])
def test_no_result_waits_for_a_later_call(slow, beside, last):
    builder = TopologyBuilder("job")
    if slow == "spout":
        builder.set_spout("slow", Rows(6, seconds=1))
    else:
        builder.set_spout("rows", Rows(6))
        builder.set_bolt("slow", Model(1), 3 if slow == "tasks" else 1).shuffle_grouping("rows")
    builder.set_bolt("first", Pass()).shuffle_grouping("slow")
    builder.set_bolt("second", Pass()).shuffle_grouping("first")
    builder.set_bolt("last", last()).global_grouping("second")
    world = TwoWorkers(builder, ["slow", *beside])
    world.run_until(lambda: len(world.delays) == 6)
    assert world.delays == pytest.approx([0] * 6, abs=0.1)


@pytest.mark.parametrize("beside", [(), ("rows",)])
@pytest.mark.parametrize(("seconds", "tasks", "rows"), [(2, 1, 70), (20, 1, 6), (5, 8, 24)])
def test_rows_do_not_time_out_in_the_queue(seconds, tasks, rows, beside):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", Rows(rows))
    builder.set_bolt("slow", Model(seconds), tasks).shuffle_grouping("rows")
    builder.set_bolt("last", Last()).global_grouping("slow")
    world = TwoWorkers(builder, ["slow", *beside])
    world.run_until(lambda: len(world.acked) == rows)
    assert (len(world.acked), world.failed) == (rows, [])


class Skipping(Bolt):
    """It skips the first 1,800 rows, and then needs a thirtieth of the message timeout for each."""

    seen = 0

    def execute(self, tup):
        self.seen += 1
        self.world.spend(1 if self.seen > 1800 else 0)


class ManualSkipping(ManualBolt):
    seen = 0

    def execute(self, tup):
        Skipping.execute(self, tup)
        self.ack(tup)


@pytest.mark.slow
@pytest.mark.parametrize("bolt", [Skipping, ManualSkipping])
def test_slow_rows_after_quick_ones_do_not_time_out(bolt, monkeypatch):
    monkeypatch.setitem(globals(), "STEP_S", 0.2)  # after a longer step, the spout's worker would excuse its own stall
    builder = TopologyBuilder("job")
    builder.set_spout("rows", Rows(1900))
    builder.set_bolt("slow", bolt()).shuffle_grouping("rows")
    world = TwoWorkers(builder, ["slow"], burst=2048)
    world.run_until(lambda: len(world.acked) == 1900)
    assert (len(world.acked), world.failed) == (1900, [])
