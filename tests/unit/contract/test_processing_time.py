"""Without event times, windows and timers fire on time, state expires, and a quiet job sleeps."""

import asyncio
from functools import partial

import pytest

from rainband import (
    Bolt,
    InvalidTopology,
    LocalCluster,
    Spout,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
    run_bolt,
)
from rainband.local import engine
from rainband.nimbus.reporting.tallies import waiting_from
from rainband.runtime.health.bad_rows import lateness_advice
from rainband.sources import IterableSpout, PushSource
from rainband.worker.host_interface import Surroundings

FIELDS = ["key", "at"]


class Count(WindowedBolt):
    outputs = ("start", "rows")
    window = Tumbling(2)

    def execute_window(self, window):
        self.emit([window.start, len(window.tuples)])


class Watchdog(StatefulBolt):
    outputs = ("delay_s",)

    def execute(self, tup):
        self.set_timer(tup.time + 3)

    def on_timer(self, at, name):
        self.emit([self.real_time() - at])


class SideWatchdog(StatefulBolt):
    outputs = ("delay_s",)
    side_inputs = ("side",)

    def execute(self, tup):
        self.set_input_timer("side", tup.time + 1)

    def on_input_timer(self, at, name):
        self.emit([self.real_time() - at])


class NeverReady(SideWatchdog):
    def sides_are_ready(self):
        return False


class Metronome(StatefulBolt):
    outputs = ("key",)

    def __init__(self, every_s=1):
        self.every_s = every_s

    def execute(self, tup):
        self.set_real_timer(self.real_time() + self.every_s)

    def on_real_timer(self, at, name):
        self.emit(self.key)
        self.set_real_timer(at + self.every_s)


class Seen(StatefulBolt):
    outputs = ("key",)
    seen = State(False, ttl_s=2)

    def execute(self, tup):
        if not self.seen:
            self.emit(self.key)
        self.seen = True


class AsyncSeen(Seen):
    async def execute(self, tup):
        await asyncio.sleep(0.1)
        super().execute(tup)


class Partitioned(Spout):
    outputs = FIELDS

    def open(self, context):
        self.partitions = ["quiet", "busy"]

    def next_tuple(self):
        if self.partitions:
            self.emit(["a", 0], message_id=None, partition=self.partitions.pop(0))


def chain(*bolts, spout=None, side=None):
    """The bolts are named b0, b1 and so on. The first one also reads `side`."""
    builder = TopologyBuilder("job", {"topology.spout.wait.ms": 50})
    builder.set_spout("rows", spout or PushSource(outputs=FIELDS))
    above = "rows"
    for number, bolt in enumerate(bolts):
        declared = builder.set_bolt(f"b{number}", bolt).fields_grouping(above, ["key"])
        if side is not None and number == 0:
            builder.set_spout("side", side)
            declared.fields_grouping("side", ["key"])
        above = f"b{number}"
    return builder.create_topology()


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        yield cluster
        cluster.close(timeout_s=0)


def put(running, key="a", at=0, spout="rows"):
    running.instances(spout)[0].put([key, at])


def test_a_timer_fires_before_the_row_that_would_reset_it(cluster):
    running = cluster.submit(chain(Watchdog()))
    for pause_s in (1, 1, 4, 1):
        cluster.advance(pause_s)
        put(running)
    assert running.emitted("b0") == [(pytest.approx(0, abs=0.01),)]


def test_a_timer_of_a_side_input_fires_on_time(cluster):
    running = cluster.submit(chain(SideWatchdog(), side=PushSource(outputs=FIELDS)))
    cluster.advance(0.5)
    put(running)
    cluster.advance(2)
    assert running.emitted("b0") == [(pytest.approx(0, abs=0.01),)]


def test_a_quiet_partition_holds_nothing_back(cluster):
    running = cluster.submit(chain(Count(), spout=Partitioned()))
    cluster.advance(2.01)
    assert running.emitted("b0") == [(0, 2)]


def test_time_waits_for_an_inactive_spout(cluster):
    running = cluster.submit(chain(Watchdog()))
    cluster.advance(1)
    put(running)
    cluster.advance(1)
    running.deactivate()
    cluster.advance(15)
    assert running.emitted("b0") == []
    put(running)
    running.activate()
    cluster.advance(1)
    assert running.emitted("b0") == []


def test_a_watermark_between_two_ticks_is_not_called_stuck(cluster):
    count = Count()
    count.window = Tumbling(3600)
    running = cluster.submit(chain(count))
    cluster.advance(1)
    put(running)
    for _ in range(6):
        cluster.advance(2.3)
        now = running.statistics()
        assert not now.standstill
        assert [one.event_clock.still_s for one in now.components.values()] == [0, 0]


def test_lateness_is_required_only_with_event_times():
    assert run_bolt(Count(), [["a", 1]], fields=FIELDS, key=["key"]) == [(0, 1)]
    with pytest.raises(InvalidTopology, match="set lateness_s"):
        chain(Count(), spout=PushSource(outputs=FIELDS, event_time="at"))


@pytest.mark.parametrize("has_ended", [False, True])
def test_rows_from_real_timers_get_the_current_time(cluster, has_ended):
    spout = IterableSpout([["a", 0]], outputs=FIELDS) if has_ended else None
    running = cluster.submit(chain(Metronome(), Count(), spout=spout))
    cluster.advance(0.5)
    if not has_ended:
        put(running)
    cluster.advance(5.6)
    assert running.emitted("b1") == [(0, 1), (2, 2), (4, 2)]


def test_a_real_timer_is_counted_but_waits_for_no_watermark(cluster):
    running = cluster.submit(chain(Metronome(3600), spout=PushSource(outputs=FIELDS, event_time="at")))
    cluster.advance(0.1)
    put(running)
    for _ in range(2):
        cluster.advance(11)
        now = running.statistics()
    assert (now.components["b0"].state.timers, now.standstill) == (1, "")


def test_the_advice_on_backdated_rows_names_the_hold_and_the_lateness(cluster):
    class Backdate(Metronome):
        def on_real_timer(self, at, name):
            self.emit(self.key, time=at - self.every_s)

    running = cluster.submit(chain(Backdate(6), Count()))
    cluster.advance(0.1)
    put(running)
    cluster.advance(7)
    assert lateness_advice(running.statistics().components["b1"]) == (
        "lateness_s = 5 would have kept them. If a bolt gave them an earlier time, call hold_watermark there."
    )


def test_a_replay_is_not_called_late_for_a_bolt_with_only_real_timers():
    assert waiting_from("rows", chain(Metronome(), Count()).plan) == ("b1",)


def test_trace_finds_a_row_that_a_timer_has_emitted(cluster):
    class Hang(Bolt):
        async def execute(self, tup):
            await asyncio.sleep(1000)

    running = cluster.submit(chain(Metronome(), Hang(), spout=IterableSpout([["a", 0]], outputs=FIELDS)))
    cluster.advance(1.5)
    (row,) = running.trace().rows
    assert (row.component, row.message_id, row.waits_for[0].component) == ("b0", "(from a timer or hold)", "b1")


@pytest.mark.parametrize("bolts", [[Seen], [AsyncSeen], [Seen, Count]])
@pytest.mark.parametrize("has_ended", [False, True])
def test_state_expires(cluster, bolts, has_ended):
    spout = IterableSpout([["a", 0]], outputs=FIELDS) if has_ended else None
    running = cluster.submit(chain(*[kind() for kind in bolts], spout=spout))
    cluster.advance(0.1)
    if not has_ended:
        put(running)
    cluster.advance(1.8)
    assert running.state("b0", "a") == {"seen": True}
    cluster.advance(0.4)
    assert running.state("b0", "a") == {}
    cluster.advance(4)
    assert running.statistics().components["b0"].state.keys == 0


def test_the_clock_that_expires_state_does_not_outlive_a_deploy_that_adds_event_times(cluster):
    source = PushSource(outputs=FIELDS)
    cluster.submit(chain(Seen(), spout=source))
    cluster.advance(10)
    source.event_time = "at"
    running = cluster.submit(chain(Seen(), spout=source), replace=True)
    for _ in range(2):
        source.put(["a", 1])
        cluster.advance(1)
    assert running.emitted("b0") == [("a",)]


def pushed(event_time=None):
    source = PushSource(outputs=FIELDS, event_time=event_time)
    source.idle_s = 1
    return source


def mixed():
    """The window is below a spout that shares a bolt with one that has event times."""
    builder = TopologyBuilder("job")
    builder.set_spout("rows", pushed())
    builder.set_spout("side", pushed("at"))
    builder.set_bolt("seen", Seen()).fields_grouping("rows", ["key"]).fields_grouping("side", ["key"])
    builder.set_bolt("count", Count()).fields_grouping("rows", ["key"])
    builder.set_spout("more", pushed())
    builder.set_bolt("waiting", NeverReady()).fields_grouping("more", ["key"]).fields_grouping("side", ["key"])
    return builder.create_topology()


def mixed_side():
    builder = TopologyBuilder("job")
    builder.set_spout("rows", pushed("at"))
    builder.set_spout("side", pushed())
    builder.set_bolt("seen", Seen()).fields_grouping("rows", ["key"]).fields_grouping("side", ["key"])
    builder.set_bolt("waiting", NeverReady()).fields_grouping("rows", ["key"]).fields_grouping("side", ["key"])
    return builder.create_topology()


QUIET_JOBS = {
    "window": lambda: chain(Count(), spout=pushed()),
    "timer": lambda: chain(Watchdog(), spout=pushed()),
    "real timer": lambda: chain(Metronome(3600), spout=pushed()),
    "ttl": lambda: chain(Seen(), spout=pushed()),
    "side input": lambda: chain(SideWatchdog(), spout=pushed(), side=pushed()),
    "awaited side input": lambda: chain(NeverReady(), spout=pushed(), side=pushed()),
    "mixed spouts": mixed,
    "mixed side input": mixed_side,
}


@pytest.mark.parametrize("kind", QUIET_JOBS)
def test_a_quiet_job_makes_few_passes(monkeypatch, cluster, kind):
    """Each pass takes time, as it does on a real clock. So a watermark that follows the clock is new in each."""
    monkeypatch.setattr(engine, "Surroundings", partial(Surroundings, simulates_wakeups=True))
    running = cluster.submit(QUIET_JOBS[kind]())
    cluster.advance(0.1)
    put(running)
    if kind != "awaited side input" and "side" in running.statistics().components:
        put(running, spout="side")
    cluster.advance(4)
    clock, step = cluster.clock, cluster.do(lambda engine: engine.step)
    until, passes = clock.now() + 2, 0
    while clock.now() < until and passes < 100:
        clock.time = max(clock.time + 0.0001, step(clock.now()))
        passes += 1
    assert passes < 60
