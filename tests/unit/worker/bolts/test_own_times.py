"""A bolt that sets event times, below a spout that has none."""

import asyncio
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rainband import Bolt, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt, run_topology
from rainband.cli.commands.dead_letters import advice_for_all
from rainband.cli.text.failures import late_rows
from rainband.local import LocalCluster
from rainband.sources import GeneratedSpout, IterableSpout
from rainband.worker.bolts.timers.own_times import OwnTimeCheck, needs_time_check


class Dating:
    outputs = ("key",)

    def __init__(self, choose_time):
        self.choose_time = choose_time

    def send(self, tup):
        self.emit(["tea"], time=self.choose_time(tup))


class Plain(Dating, Bolt):
    execute = Dating.send


class Blocking(Plain):
    blocking = True


class Async(Dating, Bolt):
    async def execute(self, tup):
        await asyncio.sleep(1)
        self.send(tup)


class Batched(Dating, Bolt):
    mixed_times = True

    def execute_batch(self, tups):
        for tup in tups:
            self.send(tup)


class Remembering(Dating, StatefulBolt):
    first = State(None)

    def execute(self, tup):
        self.first = self.first or self.choose_time(tup)
        self.emit(["tea"], time=self.first)


class Views(WindowedBolt):
    window = Tumbling(10)
    lateness_s = 30

    def execute_window(self, window):
        pass


class Spread(Bolt):
    """Gives each row another time, as the real clock would."""

    outputs = ("at",)

    def execute(self, tup):
        self.emit(tup.values, time=tup.time - tup["at"] % 10 / 7)


def build(bolt, rows=3, event_time=None, last=Views):
    builder = TopologyBuilder("views")
    times = range(1_700_000_000, 1_700_000_000 + rows)
    builder.set_spout("lines", IterableSpout(times, outputs=["at"], event_time=event_time))
    builder.set_bolt("spread", Spread()).shuffle_grouping("lines")
    builder.set_bolt("parse", bolt).global_grouping("spread")
    builder.set_bolt("views", last()).global_grouping("parse")
    return builder.create_topology()


def count_notices(topology):
    return sum(error.component == "parse" and "event_time=" in error.error for error in run_topology(topology).errors())


@pytest.mark.parametrize("kind", [Plain, Blocking, Async, Batched, Remembering])
def test_only_a_time_that_no_input_has_is_reported(kind):
    assert count_notices(build(kind(lambda tup: tup["at"]), rows=1)) == 1
    assert count_notices(build(kind(lambda tup: tup.time))) == 0


@pytest.mark.parametrize("kind", [Plain, Batched])
def test_the_time_of_an_input_may_be_passed_as_a_datetime(kind):
    assert count_notices(build(kind(lambda tup: datetime.fromtimestamp(tup.time, UTC)))) == 0


def test_it_is_reported_once():
    assert count_notices(build(Plain(lambda tup: tup["at"]), rows=5)) == 1


@pytest.mark.parametrize("options", [{"event_time": "at"}, {"last": lambda: Plain(lambda tup: None)}])
def test_a_dated_spout_and_a_job_without_windows_get_no_notice(options):
    assert count_notices(build(Plain(lambda tup: tup["at"] + 1), **options)) == 0


def test_the_advice_on_late_rows_names_event_time():
    builder = TopologyBuilder("views")
    builder.set_spout("lines", GeneratedSpout(outputs=["id"], rate=2))
    builder.set_bolt("parse", Plain(lambda tup: tup.time - 500)).global_grouping("lines")
    builder.set_bolt("views", Views()).global_grouping("parse")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(4)
        advice = [*late_rows(running.statistics()), *advice_for_all(running, None)]
    assert ["event_time function" in line and "lateness_s = " not in line for line in advice] == [True, True]
    assert "hold_watermark" in advice[0]


@pytest.mark.parametrize(("has_state", "passed"), [(True, [940, 1000]), (False, [])])
def test_only_a_bolt_with_state_may_remember_a_time_since_its_start(has_state, passed):
    time_check = OwnTimeCheck(lambda notice: None, lambda: 1000.0, has_state)
    assert [time for time in (939, 940, 1000, 1001) if time_check.check(time)] == passed


@pytest.mark.parametrize(
    ("changes", "is_checked"),
    [
        pytest.param({}, False, id="one of two spouts is dated"),
        pytest.param({"other": {"is_schedule": True}}, True, id="only a schedule is dated"),
        pytest.param({"other": {"is_schedule": True}, "lines": {"below": []}}, False, id="a schedule alone"),
        pytest.param({"other": {"below": ["views"]}}, True, id="the dated spout bypasses it"),
        pytest.param({"other": {"dated": False}, "parse": {"waits": True}}, False, id="it holds the watermark"),
    ],
)
def test_the_spouts_above_a_bolt_decide_whether_it_is_checked(changes, is_checked):
    spout = {"kind": "spout", "is_schedule": False, "dated": False, "below": ["parse", "views"]}
    traits = {
        "lines": spout,
        "other": spout | {"dated": True},
        "parse": {"kind": "bolt", "waits": False, "below": ["views"]},
        "views": {"kind": "bolt", "waits": True},
    }
    components = {name: SimpleNamespace(id=name, **traits[name] | changes.get(name, {})) for name in traits}
    plan = SimpleNamespace(components=components, downstream=lambda name: components[name].below)
    assert needs_time_check(plan, "parse") == is_checked
