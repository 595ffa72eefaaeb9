"""While a slow call blocks a worker, its sources are not read. They do not become idle by that alone."""

import asyncio

import pytest

from kit.restless import restless
from rainband import LocalCluster, Spout, Tumbling
from rainband.streams import StreamBuilder


class Ticking(Spout):
    """Its source has a row for each second of the virtual clock."""

    outputs = ("t",)
    event_time = "t"
    idle_s = 5
    clock = None

    def open(self, context):
        self.second = 0

    def next_tuple(self):
        self.emit_until(Ticking.clock.time)

    def emit_until(self, time):
        while self.second < time:
            self.emit([self.second], message_id=None)
            self.second += 1


class AsyncTicking(Ticking):
    async def next_tuple(self):
        asked_at = Ticking.clock.time
        await asyncio.sleep(0.05)
        self.emit_until(asked_at - 0.5)


class TickingPartitions(Ticking):
    def open(self, context):
        self.seconds = {"a": 0, "b": 0}

    def next_tuple(self):
        name = min(self.seconds, key=self.seconds.get)
        while self.seconds[name] < Ticking.clock.time:
            self.emit([self.seconds[name]], message_id=None, partition=name)
            self.seconds[name] += 1


def call_service(row):
    if row["t"] == 3 and Ticking.clock.time < 10:
        Ticking.clock.advance(10)
    return row


@pytest.mark.parametrize("spouts", [(Ticking, AsyncTicking), (TickingPartitions,)])
@pytest.mark.parametrize("seed", range(4))
def test_a_slow_call_makes_no_source_idle(spouts, seed, monkeypatch):
    builder = StreamBuilder("seconds")
    first, *others = [builder.source(spout(), name=spout.__name__) for spout in spouts]
    rows = first.map(call_service).merge(*others)
    rows.key_by(lambda _: 0).window(Tumbling(1), lateness_s=1).count(name="count").to("end", lambda _: None)
    with restless(seed), LocalCluster(virtual_clock=True) as cluster:
        monkeypatch.setattr(Ticking, "clock", cluster.clock)
        running = cluster.submit(builder.create_topology())
        cluster.advance(15)
        count = running.statistics().components["count"]
        assert (count.late, count.emitted > 10) == (0, True)


class Unanswered(Ticking):
    async def next_tuple(self):
        await asyncio.Event().wait()


class LongPoll(Ticking):
    async def next_tuple(self):
        await asyncio.sleep(3)


def call_slowly(row):
    Ticking.clock.advance(0.7)
    return row


@pytest.mark.parametrize("silent", [Unanswered, LongPoll])
def test_a_silent_source_becomes_idle_although_every_call_is_slow(silent, monkeypatch):
    builder = StreamBuilder("seconds")
    rows = builder.source(Ticking(), name="busy").map(call_slowly).merge(builder.source(silent(), name="silent"))
    rows.key_by(lambda _: 0).window(Tumbling(1), lateness_s=0).count(name="count").to("end", lambda _: None)
    with LocalCluster(virtual_clock=True) as cluster:
        monkeypatch.setattr(Ticking, "clock", cluster.clock)
        running = cluster.submit(builder.create_topology())
        cluster.advance(2 * Ticking.idle_s)
        assert running.statistics().components["count"].emitted > 0
