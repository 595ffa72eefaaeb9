"""When a spout instance is activated, and when its errors pause it."""

import asyncio

import pytest

from kit.appended import ROWS, Appended
from rainband import Bolt, LocalCluster, ReliableSpout, Spout, State, StatefulBolt, TopologyBuilder

pytestmark = pytest.mark.slow


class Subscriber(ReliableSpout):
    outputs = ("n",)
    calls = ()

    def activate(self):
        self.calls += ("activate",)

    def deactivate(self):
        self.calls += ("deactivate",)

    def next_tuple(self):
        pass


class SlowSubscriber(Subscriber):
    async def activate(self):
        await asyncio.sleep(4)
        super().activate()

    async def deactivate(self):
        super().deactivate()

    async def next_tuple(self):
        pass


class Refused(Appended):
    activations = 0

    def activate(self):
        self.activations += 1
        raise PermissionError("no subscription")


class BrokenAcks(Spout):
    outputs = ("n",)
    polls = 0

    def next_tuple(self):
        self.polls += 1
        if self.polls == 1:
            for n in range(20):
                self.emit([n], message_id=n)

    def ack(self, message_id):
        raise ConnectionError("the channel is closed")


class Trickle(Bolt):
    async def execute(self, tup):
        await asyncio.sleep(tup["n"] // 2 * 0.7)


class Count(StatefulBolt):
    count = State(0)

    def execute(self, tup):
        self.count += 1


def build(spout, bolt, workers=1):
    builder = TopologyBuilder("job", config={"topology.workers": workers, "topology.spout.wait.ms": 200})
    builder.set_spout("feed", spout, workers)
    builder.set_bolt("use", bolt, workers).fields_grouping("feed", ["n"])
    return builder.create_topology()


@pytest.mark.parametrize(("fault", "bolt"), [("kill_host", Trickle), ("kill_worker", Count)])
def test_each_instance_is_activated_once_after_a_fault(fault, bolt):
    with LocalCluster(virtual_clock=True, slots=1) as cluster:
        running = cluster.submit(build(Subscriber(), bolt(), workers=2))
        cluster.advance(2)
        getattr(cluster, fault)()
        cluster.advance(45)
        running.deactivate()
        cluster.advance(2)
        assert [spout.calls for spout in running.instances("feed")] == [("activate", "deactivate")] * 2


def test_an_async_deactivate_waits_for_activate():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(SlowSubscriber(), Trickle()))
        cluster.advance(1)
        running.deactivate()
        cluster.advance(5)
        assert running.instances("feed")[0].calls == ("activate", "deactivate")


@pytest.mark.parametrize("blocking", [False, True])
def test_health_shows_a_failed_activate_until_the_spout_emits(blocking):
    ROWS.clear()
    spout = Refused("n")
    spout.blocking = blocking
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(build(spout, Trickle()))
        cluster.advance(5)
        assert "activate raised PermissionError: no subscription" in str(running.statistics().health)
        ROWS["feed"].append([0])
        running.wait_until(lambda now: now.acked == 1, 10)
        assert "activate raised" not in str(running.statistics().health)
        assert running.instances("feed")[0].activations == 1


@pytest.mark.parametrize("blocking", [False, True])
def test_the_acks_of_a_broken_connection_pause_a_spout_once(blocking):
    spout = BrokenAcks()
    spout.blocking = blocking
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(build(spout, Trickle()))
        cluster.advance(1.5)
        (instance,) = running.instances("feed")
        for _ in range(8):
            polls = instance.polls
            cluster.advance(0.5)
            assert instance.polls > polls
