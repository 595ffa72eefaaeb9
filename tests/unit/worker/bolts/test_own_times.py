"""A bolt that sets event times, below a spout that has none."""

import asyncio
from datetime import UTC, datetime

import pytest

from rainband import Bolt, State, StatefulBolt, TopologyBuilder, Tumbling, WindowedBolt, run_topology
from rainband.cli.dead_letters import advice_for_all
from rainband.cli.failures import late_rows
from rainband.local import LocalCluster
from rainband.sources import GeneratedSpout, IterableSpout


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
    assert ["event_time function" in line and "lateness_s" not in line for line in advice] == [True, True]
