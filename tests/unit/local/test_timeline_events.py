"""The events that Nimbus derives from what real workers report and answer, in virtual time."""

import asyncio

import pytest

from rainband import Bolt, LocalCluster, ReliableSpout, Sink, TopologyBuilder

pytestmark = pytest.mark.slow

DOWN = set()


def call(callback):
    if callback in DOWN:
        raise ConnectionRefusedError("the server is down")


class Numbers(ReliableSpout):
    outputs = ("n",)
    n = 0

    async def next_tuple(self):
        await asyncio.sleep(0.1)
        call("next_tuple")
        self.n += 1
        self.emit([self.n], message_id=self.n)


class Enrich(Bolt):
    outputs = ("n",)
    gives_up_on = (ValueError,)

    def execute(self, tup):
        if tup["n"] <= 3:
            raise ValueError("no price")
        call("execute")
        self.emit(tup.values)


class Store(Sink):
    def write(self, tups, batch):
        call("write")


@pytest.fixture
def cluster(background):
    DOWN.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster
        DOWN.clear()


def start(cluster, has_state=True, workers=1):
    builder = TopologyBuilder("job", config={"topology.workers": workers})
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("enrich", Enrich(), workers).shuffle_grouping("numbers")
    if has_state:
        builder.set_bolt("store", Store()).shuffle_grouping("enrich")
    running = cluster.submit(builder.create_topology())
    cluster.advance(3)
    return running


def take_events(cluster, *kinds):
    events = cluster.do(lambda engine: engine.nimbus.timeline.take(1.0))
    return [event for event in events if event.kind in kinds]


@pytest.mark.parametrize(
    ("callback", "has_state", "component"),
    [
        ("write", True, "store"),
        ("execute", True, "enrich"),
        ("execute", False, "enrich"),
        ("next_tuple", False, "numbers"),
    ],
)
def test_each_outage_has_a_beginning_and_an_end(cluster, callback, has_state, component):
    start(cluster, has_state)
    for _ in range(2):
        DOWN.add(callback)
        cluster.advance(14)
        (began,) = take_events(cluster, "outage_began", "outage_ended")
        assert began.text.startswith(f"outage in {component}: ")
        DOWN.clear()
        cluster.advance(20)
        (ended,) = take_events(cluster, "outage_began", "outage_ended")
        assert ended.text.startswith(f"outage in {component} ended after ")


def test_a_replay_and_a_discard_are_one_event_each(cluster):
    running = start(cluster, workers=2)
    running.replay_dead_letters("enrich")
    cluster.advance(2)
    for _ in range(2):
        running.discard_dead_letters("enrich")
    texts = [event.text for event in take_events(cluster, "replayed", "discarded")]
    assert texts == ["replayed 3 dead letters of enrich", "discarded 3 dead letters of enrich"]
