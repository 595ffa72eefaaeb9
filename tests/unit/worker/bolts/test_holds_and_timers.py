"""Holds, timers in real time, and callbacks after checkpoints."""

from __future__ import annotations

from math import inf

import pytest

from kit.waiting import Events, check_counts, count_below, drain, run_with_trouble, written
from rainband import (
    ListState,
    LocalCluster,
    Operator,
    State,
    StatefulBolt,
    TopologyBuilder,
    UsageError,
    complete_topology,
    run_bolt,
)

ROWS = 400


class Keeper(StatefulBolt):
    """Keeps the rows of a key, and emits them later with their own times. Some calls fail once."""

    outputs = ("key",)
    times = ListState[float]()

    def __init__(self, blocking=False):
        self.blocking = blocking

    def prepare(self, context):
        self.failed = set()

    def stumble(self, time):
        if time % 23 == 5 and time not in self.failed:
            self.failed.add(time)
            raise ValueError("once")

    def execute(self, tup):
        if not self.times:
            self.hold_watermark(tup.time)
            self.begin(tup.time)
        self.times.append(tup.time)
        self.stumble(tup.time)

    def flush(self):
        for time in self.times:
            self.emit(self.key, time=time)
        self.release_watermark()
        self.stumble(self.times[0] + 1000)
        self.times.clear()


class ByEventTime(Keeper):
    lateness_s = 0

    def begin(self, time):
        self.set_timer(time + 45)

    def on_timer(self, at, name):
        self.flush()


class InOrder(ByEventTime):
    in_order = True


class ByRealTime(Keeper):
    def begin(self, time):
        self.set_real_timer(self.real_time() + 0.3)

    def on_real_timer(self, at, name):
        assert self.real_time() >= at
        self.flush()


class ByCheckpoint(Keeper):
    def begin(self, time):
        self.after_checkpoint()

    def on_checkpoint(self, name):
        self.flush()


class ByCount(Keeper):
    holds_watermark = True

    def begin(self, time):
        pass

    def execute(self, tup):
        super().execute(tup)
        if len(self.times) == 9 or tup.time >= ROWS - 7:
            self.flush()


def around(bolt, tasks=1, spout=None):
    builder = TopologyBuilder("waiting")
    builder.set_spout("events", spout or Events(ROWS))
    builder.set_bolt("keeper", bolt, tasks).fields_grouping("events", ["key"])
    return count_below(builder, "keeper")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "blocking"),
    [
        (ByEventTime, False),
        (ByEventTime, True),
        (InOrder, True),
        (ByRealTime, False),
        (ByCheckpoint, True),
        (ByCount, False),
    ],
)
def test_rows_that_wait_under_a_hold_count_once_and_are_never_late(kind, blocking):
    run_with_trouble(lambda tasks: around(kind(blocking), tasks), len(kind.__name__) + blocking, ROWS)


def test_without_the_hold_they_are_late():
    class Careless(ByEventTime):
        def hold_watermark(self, at, name=""):
            pass

    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(around(Careless()))
        drain(cluster, running)
        assert running.statistics().components["count"].late > 0


def test_windows_close_up_to_the_hold_while_the_input_goes_on():
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        cluster.submit(around(ByEventTime(), spout=Events(100, finishes=False)))
        cluster.advance(3)
        assert 40 <= max(start for start, _ in written()) < 80


class Ticks(Operator):
    """After one tuple without a key, it is a source of its own: a row a second, with times of its own."""

    def __init__(self, bolt):
        super().__init__(bolt)
        self.keyed = self.needs_lateness = False

    def receive(self, tup):
        self.go_on(0)

    def go_on(self, n):
        self.scope.hold("next", n)
        self.scope.set_real_timer(self.scope.now() + 1, n)

    def on_real_timer(self, at, name):
        assert (self.scope.clock, self.scope.time) == (inf, name)
        self.bolt.emit(["k"])
        if name < 39:
            self.go_on(name + 1)


class Ticker(StatefulBolt, operator=Ticks):
    outputs = ("key",)


@pytest.mark.slow
def test_after_the_end_of_input_the_hold_is_the_watermark_and_timers_delay_the_end():
    builder = TopologyBuilder("ticks")
    builder.set_spout("impulse", Events(1))
    builder.set_bolt("ticks", Ticker(), 2).shuffle_grouping("impulse")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(count_below(builder, "ticks"))
        cluster.advance(25.5)
        assert written() == [(0, 10), (10, 10)]
        running.deactivate()
        cluster.advance(20)
        assert len(written()) == 2, "real timers pause with the spouts"
        assert not running.statistics().drained
        running.activate()
        drain(cluster, running)
        check_counts(running, 40)


class Reminder(StatefulBolt):
    outputs = ("name", "after_s")
    max_retries = 1
    began = State(0.0)
    is_broken = False

    def execute(self, tup):
        self.began = self.real_time()
        for name, after_s in (("moved", 1), ("cancelled", 2), ("first", 3), ("moved", 40)):
            self.set_real_timer(self.began + after_s, name)
        self.cancel_real_timer("cancelled")

    def on_real_timer(self, at, name):
        if self.is_broken:
            raise ValueError("broken")
        self.emit([name, round(self.real_time() - self.began, 3)])


def test_real_timers_fire_on_time_and_can_be_moved_and_cancelled():
    assert run_bolt(Reminder(), [[1]]) == [("first", 3), ("moved", 40)]


def test_a_real_timer_that_fails_for_good_is_a_dead_letter_that_can_be_replayed():
    builder = TopologyBuilder("reminders")
    builder.set_spout("events", Events(1))
    builder.set_bolt("reminder", Reminder()).global_grouping("events")
    with LocalCluster(virtual_clock=True, raise_errors=False, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_running(10)
        (bolt,) = running.instances("reminder")
        bolt.is_broken = True
        cluster.advance(6)
        assert [letter.error for letter in running.dead_letters().letters] == ["ValueError: broken"]
        bolt.is_broken = False
        assert running.replay_dead_letters().replayed == 1
        cluster.advance(1)
        assert [name for name, _ in running.emitted("reminder")] == ["first"]


CONFIRMED: list[str] = []


class Asker(StatefulBolt):
    def execute(self, tup):
        self.after_checkpoint(f"row {tup['at']}")

    def on_checkpoint(self, name):
        CONFIRMED.append(name)


@pytest.mark.slow
def test_the_callback_comes_after_the_checkpoint_and_again_after_a_restart_from_it():
    builder = TopologyBuilder("asker", {"topology.checkpoint.interval.secs": 10})
    builder.set_spout("events", Events(1, finishes=False))
    builder.set_bolt("asker", Asker()).global_grouping("events")
    CONFIRMED.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(5)
        assert running.statistics().components["asker"].executed == 1
        assert CONFIRMED == []
        cluster.advance(7)
        assert CONFIRMED == ["row 0"]
        cluster.kill_worker()
        cluster.advance(15)
        assert CONFIRMED == ["row 0"] * 2
        cluster.kill_worker()
        cluster.advance(5)
        assert CONFIRMED == ["row 0"] * 2


@pytest.mark.slow
def test_a_real_timer_that_is_always_due_leaves_turns_for_the_callbacks():
    class Restless(StatefulBolt):
        def prepare(self, context):
            self.calls = []

        def execute(self, tup):
            for name in range(2000):
                self.after_checkpoint(name)

        def on_checkpoint(self, name):
            self.calls.append("checkpoint")
            self.set_real_timer(0)

        def on_real_timer(self, at, name):
            self.calls.append("real")
            if len(self.calls) < 10_000:
                self.set_real_timer(0)

    builder = TopologyBuilder("restless")
    builder.set_spout("events", Events(1, finishes=False))
    builder.set_bolt("restless", Restless()).global_grouping("events")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(5)
        (bolt,) = running.instances("restless")
        assert "real" in bolt.calls[:2000]
        assert bolt.calls[:9000].count("checkpoint") == 2000


def test_a_hold_that_nothing_can_release_does_not_keep_the_end_from_coming():
    class Forgetful(StatefulBolt):
        outputs = ("key",)
        holds_watermark = True

        def execute(self, tup):
            self.hold_watermark(0)
            self.emit(self.key)

    result = complete_topology(around(Forgetful(), spout=Events(20)))
    assert sum(count for _, count in result.emitted("count")) == 20


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda bolt: bolt.hold_watermark(1), "holds_watermark = True"),
        (lambda bolt: bolt.set_real_timer(1), "on_real_timer"),
        (lambda bolt: bolt.after_checkpoint(), "on_checkpoint"),
        (lambda bolt: bolt.watermark_of("models"), "'models' is not a side input"),
    ],
)
def test_what_the_bolt_has_not_declared_is_refused_with_the_fix(call, message):
    class Lacking(StatefulBolt):
        def execute(self, tup):
            call(self)

    with pytest.raises(UsageError, match=message):
        run_bolt(Lacking(), [[1]])


def test_older_bolts_keep_their_own_use_of_the_names():
    class Older(StatefulBolt):
        outputs = ("value",)
        real_time = State(7)

        def execute(self, tup):
            self.emit([self.real_time + self.watermark_of(1)])

        def watermark_of(self, value):
            return value

    assert run_bolt(Older(), [[1]]) == [(8,)]
