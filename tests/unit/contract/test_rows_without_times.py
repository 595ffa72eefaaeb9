"""The time that rainband gives a row stays hidden from groupings, and survives a system clock that is set back."""

import pytest

from rainband import Bolt, CustomGrouping, LocalCluster, ReliableSpout, TopologyBuilder, Tumbling, WindowedBolt
from rainband.core.clock import VirtualClock
from rainband.sources import IterableSpout, PushSource
from rainband.worker.flow.spout_turns import EmitClock


class Count(WindowedBolt):
    outputs = ("rows",)
    window = Tumbling(1)
    lateness_s = 0

    def execute_window(self, window):
        self.emit([len(window.tuples)])


class Forward(Bolt):
    outputs = ("id", "shop")

    def execute(self, tup):
        self.emit(tup.values)


class ByShop(CustomGrouping):
    def prepare(self, context, tasks):
        self.tasks = tasks

    def choose_tasks(self, values):
        _, shop = values
        return [self.tasks[shop]]


def test_a_custom_grouping_gets_only_the_declared_values():
    builder = TopologyBuilder("t")
    builder.set_spout("rows", IterableSpout([[1, 0], [2, 1]], outputs=["id", "shop"]))
    builder.set_bolt("forward", Forward(), parallelism=2).custom_grouping("rows", ByShop())
    builder.set_bolt("again", Forward(), parallelism=2).custom_grouping("forward", ByShop())
    builder.set_bolt("count", Count()).global_grouping("again")
    with LocalCluster(virtual_clock=True, record=True, raise_errors=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(10)
        assert sorted(running.emitted("again")) == [(1, 0), (2, 1)]


class Fed(ReliableSpout):
    outputs = ("id",)
    idle_s = 2

    def open(self, context):
        self.rows = []

    def next_tuple(self):
        if self.rows:
            row = self.rows.pop(0)
            self.emit(row, message_id=row[0])


@pytest.mark.slow
@pytest.mark.parametrize("is_pushed", [False, True])
@pytest.mark.parametrize(("silence_s", "kills"), [(0, False), (8, False), (8, True)])
def test_a_clock_that_is_set_back_makes_no_row_late(monkeypatch, is_pushed, silence_s, kills):
    offset_s = 10_000.0
    monkeypatch.setattr(VirtualClock, "wall", lambda clock: clock.time + offset_s)
    spout = PushSource(outputs=["id"]) if is_pushed else Fed()
    spout.idle_s = 2
    builder = TopologyBuilder("t", config={"topology.spout.wait.ms": 50})
    builder.set_spout("rows", spout)
    builder.set_bolt("count", Count()).global_grouping("rows")
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(1)
        for number in range(10):
            if number == 5:
                cluster.advance(silence_s)
                offset_s -= 3600
                if kills:
                    cluster.kill_worker()
                    cluster.advance(3)
            put = spout.put if is_pushed else running.instances("rows")[0].rows.append
            put([number])
            cluster.advance(0.5)
        cluster.advance(6)
        assert sum(rows for (rows,) in running.emitted("count")) == 10
        assert running.statistics().errors == 0


def test_rows_follow_the_wall_clock_again_once_it_has_caught_up():
    clock = VirtualClock()
    emit_clock = EmitClock(clock.now, idle_s=30, wall=1000.0)
    times = [emit_clock.read(1000.0, clock.now())]
    for _ in range(5):
        clock.advance(60)
        times.append(emit_clock.read(900.0 + clock.now(), clock.now()))
    assert times == [1000, 1060, 1090, 1120, 1150, 1200]


@pytest.mark.slow
def test_a_deploy_keeps_every_task_ahead_of_the_restored_watermark(monkeypatch):
    offset_s = 10_000.0
    monkeypatch.setattr(VirtualClock, "wall", lambda clock: clock.time + offset_s)
    builder = TopologyBuilder("t", config={"topology.spout.wait.ms": 100, "topology.workers": 2})
    builder.set_spout("rows", Fed(), parallelism=2)
    builder.set_bolt("count", Count()).global_grouping("rows")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(1)
        running.instances("rows")[0].rows.append([0])
        cluster.advance(5)
        offset_s -= 3600
        running = cluster.submit(builder.create_topology(), replace=True)
        cluster.advance(1)
        for number, spout in enumerate(running.instances("rows")):
            spout.rows.append([number])
        cluster.advance(2)
        statistics = running.statistics()
        assert (statistics.executed, statistics.late) == (2, 0)
