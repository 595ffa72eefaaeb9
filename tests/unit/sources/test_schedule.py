"""`ScheduleSpout`."""

import asyncio
from dataclasses import dataclass
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from kit.waiting import WRITTEN, Written, written
from rainband import InvalidTopology, LocalCluster, State, StatefulBolt, TopologyBuilder, Tumbling, UsageError
from rainband.sources import PushSource, ScheduleSpout
from rainband.sources.schedule import ScheduleReader, Timetable
from rainband.streams import Latest, StreamBuilder

SLOW = pytest.mark.slow
BERLIN = ZoneInfo("Europe/Berlin")


@pytest.fixture
def cluster():
    WRITTEN.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster
        cluster.close(timeout_s=0)


def seconds(text):
    return datetime.fromisoformat(text).timestamp()


@pytest.mark.parametrize(
    ("cron", "after", "times"),
    [
        ("30 2 * * *", "2026-03-28T12:00Z", ["29 03:00+0200", "30 02:30+0200"]),
        ("0,30 2 * * *", "2026-03-28T12:00Z", ["29 03:00+0200", "30 02:00+0200"]),
        ("30 2 * * *", "2026-10-24T12:00Z", ["25 02:30+0200", "26 02:30+0100"]),
        ("30 2 * * *", "2026-10-25T02:10+01:00", ["26 02:30+0100"]),
        ("30 * * * *", "2026-10-25T00:00Z", ["25 02:30+0200", "25 02:30+0100", "25 03:30+0100"]),
        ("30 * * * *", "2026-03-29T00:00Z", ["29 01:30+0100", "29 03:30+0200"]),
    ],
)
def test_daylight_saving_neither_skips_nor_repeats_a_daily_time(cron, after, times):
    timetable, time = Timetable(cron, None, "Europe/Berlin"), seconds(after)
    for expected in times:
        time = timetable.find_next(time)
        assert f"{datetime.fromtimestamp(time, BERLIN):%d %H:%M%z}" == expected


def test_a_fractional_interval_repeats_no_time_and_the_last_of_many_is_found():
    tenths, time = Timetable(None, 0.1, "UTC"), 1_800_000_000
    for _ in range(100):
        time = tenths.find_next(time)
    assert time == tenths.find_last(0.1, time + 0.05) == 1_800_000_010
    monthly = Timetable("0 0 1 * *", None, "UTC")
    assert monthly.find_last(monthly.find_next(0), seconds("2026-05-20T00:00Z")) == seconds("2026-05-01T00:00Z")


@dataclass
class Tick:
    at: datetime


def test_the_time_is_in_its_zone_and_fills_a_model(cluster):
    builder = StreamBuilder("job")
    ticks = builder.source(ScheduleSpout(every_s=1, zone=BERLIN, of=Tick))
    ticks.map(lambda tick: tick.at.isoformat()).to("written", Written())
    cluster.submit(builder.create_topology()).wait_until(lambda _: written(), 5)
    assert written()[0] == ("1970-01-01T01:00:01+01:00",)


def job(spout):
    builder = StreamBuilder("job")
    builder.source(spout, name="clock").map(lambda row: row["at"].timestamp()).to("written", Written())
    return builder.create_topology()


def times():
    return [time for (time,) in written()]


@SLOW
@pytest.mark.parametrize(("missed", "expected"), [("all", [10, 20, 30, 40, 50]), ("last", [10, 30, 40, 50])])
def test_each_time_is_emitted_once_through_a_pause_a_kill_and_a_deploy(cluster, missed, expected):
    running = cluster.submit(job(ScheduleSpout(every_s=timedelta(seconds=10), missed=missed)))
    cluster.advance(15)
    running.deactivate()
    cluster.advance(20)
    running.activate()
    cluster.advance(5.01)
    cluster.kill_worker()
    cluster.advance(5)
    cluster.submit(job(ScheduleSpout(every_s=10, missed=missed)), replace=True)
    cluster.advance(8)
    assert times() == expected


@SLOW
def test_a_changed_schedule_has_missed_nothing_and_sleeps_between_its_times(cluster, monkeypatch):
    cluster.submit(job(ScheduleSpout("0 2 * * *")))
    cluster.advance(25)
    reads, read = [], ScheduleReader.read
    monkeypatch.setattr(ScheduleReader, "read", lambda self, limit: reads.append(limit) or read(self, limit))
    cluster.submit(job(ScheduleSpout(every_s=10)), replace=True)
    cluster.advance(20)
    assert times() == [30, 40]
    assert len(reads) < 100  # polling takes over 600


class Visits(StatefulBolt):
    outputs = ("visits",)
    visits = State(0, ttl_s=60)

    def execute(self, tup):
        if tup.component == "visits":
            self.visits += 1
            self.emit([self.visits])


@SLOW
def test_it_neither_keeps_nor_expires_the_state_of_another_source(cluster):
    def visits(start, step):
        WRITTEN.clear()
        source = PushSource(outputs=["at"], event_time="at")
        builder = TopologyBuilder(f"visits-{step}", {"topology.spout.wait.ms": 200})
        builder.set_spout("visits", source)
        builder.set_spout("clock", ScheduleSpout(every_s=step))
        builder.set_bolt("count", Visits()).global_grouping("visits").global_grouping("clock")
        builder.set_bolt("written", Written()).global_grouping("count")
        running = cluster.submit(builder.create_topology())
        for at in (start, start + 1, start + 1000):
            source.put([at])
            cluster.advance(3)
        watermark = running.statistics().components["count"].event_clock.clock
        running.kill(wait_s=0)
        return watermark - start

    assert visits(start=-(10**6), step=1) == visits(start=10**6, step=2) == 1000


def test_a_window_of_a_schedule_and_another_source_is_refused():
    builder = StreamBuilder("job")
    orders = builder.source([1], name="orders", event_time=float)
    orders.merge(builder.source(ScheduleSpout(every_s=1), name="clock")).window(Tumbling(60), lateness_s=0).count()
    with pytest.raises(InvalidTopology, match="'orders', which the schedule 'clock' would hold back or move"):
        builder.create_topology()


@SLOW
def test_a_window_of_a_schedule_alone_closes_without_the_next_time(cluster):
    builder = StreamBuilder("job")
    windows = builder.source(ScheduleSpout(every_s=20)).window(Tumbling(5), lateness_s=0)
    windows.count().map(lambda window: window.start).to("written", Written())
    cluster.submit(builder.create_topology())
    cluster.advance(49)
    assert times() == [20, 40]


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({}, "either a cron expression or every_s"),
        ({"cron": 60}, "either a cron expression or every_s"),
        ({"cron": "* * * * *", "every_s": 1}, "either a cron expression or every_s"),
        ({"every_s": 0}, "every_s is 0"),
        ({"cron": "0 25 * * *"}, "not a cron expression: Bad hour"),
        ({"cron": "0 2 * * *", "zone": "Berlin"}, "not a time zone"),
        ({"cron": "0 0 2 * * *", "zone": "Europe/Berlin"}, "cannot follow daylight saving"),
        ({"every_s": 1, "missed": "none"}, 'Pass "all" or "last"'),
    ],
)
def test_mistakes(options, problem):
    with pytest.raises(UsageError, match=problem):
        ScheduleSpout(**options)


@SLOW
def test_at_start_emits_only_when_the_spout_or_the_option_is_new(cluster):
    counts = []
    for every_s, at_start in [(3600, True), (3600, True), (7200, True), (7200, False), (7200, True)]:
        cluster.submit(job(ScheduleSpout(every_s=every_s, at_start=at_start)), replace=bool(counts))
        cluster.advance(2)
        cluster.kill_worker()
        cluster.advance(3)
        counts.append(len(times()))
    assert counts == [1, 1, 1, 1, 2]


def test_at_start_is_a_boolean_and_its_row_precedes_the_end_of_a_bounded_run(cluster):
    with pytest.raises(UsageError, match="True or False"):
        ScheduleSpout(every_s=1, at_start="no")
    spout = ScheduleSpout(every_s=3600, at_start=True)
    spout._SourceSpout__source.stop_at_end()
    cluster.submit(job(spout)).wait_drained(10)
    assert len(times()) == 1


def priced(at_start, joins=False, load=lambda row: [2]):
    builder = StreamBuilder("job", {"topology.spout.wait.ms": 500})
    rates = builder.source(ScheduleSpout(every_s=3600, at_start=at_start), name="hourly").flat_map(load)
    orders = builder.source([10])
    if joins:
        prices = orders.key_by(bool).latest_join(rates.key_by(bool)).map(lambda pair: pair.left * pair.right)
    else:
        prices = orders.map(lambda cents, rate: cents * rate, side=Latest(rates))
    prices.to("written", Written())
    return builder.create_topology()


async def load_slowly(row):
    await asyncio.sleep(2)
    return [2]


@pytest.mark.parametrize("joins", [False, True])
def test_at_start_serves_the_first_rows(cluster, joins):
    cluster.submit(priced(True, joins, load_slowly)).wait_until(lambda _: written(), 10)
    assert written() == [(20,)]


@SLOW
@pytest.mark.parametrize(("at_start", "advice"), [(False, "at_start=True"), (True, "waits_out")])
def test_health_names_the_schedule_that_rows_wait_for(cluster, at_start, advice):
    running = cluster.submit(priced(at_start, load=lambda row: []))
    cluster.advance(65)
    (finding,) = running.statistics().health.findings
    assert "the schedule `hourly`" in finding.text
    assert advice in finding.text
