"""Nimbus sizes a topology by its load, unless more tasks would not help."""

import asyncio

import pytest

from benchmarks.autoscaling import compare
from rainband import Bolt, InvalidTopology, LocalCluster, ReliableSpout, Sink, TopologyBuilder, complete_topology

RATE = 100


class Orders(ReliableSpout):
    outputs = ("key", "n")
    arrived = 0

    def __init__(self, keys):
        self.keys = keys

    def open(self, context):
        self.n, self.lag = 0, context.gauge("lag")

    def next_tuple(self):
        self.lag.set(Orders.arrived - self.n)
        if self.n < Orders.arrived:
            self.emit([self.n % self.keys, self.n], message_id=self.n)
            self.n += 1

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Ask(Bolt):
    outputs = ("key", "n")
    max_in_flight = 2

    async def execute(self, tup):
        await asyncio.sleep(0.04)
        self.emit(tup.values)


class Store(Sink):
    batches = {}

    def write(self, tups, batch):
        Store.batches[batch] = [tup["n"] for tup in tups]


class Upsert(Store):
    key = ("key",)


class Down(Sink):
    def write(self, tups, batch):
        raise ConnectionError("refused")


def orders(keys=1000, sink=Store, grouping="fields"):
    config = {"topology.autoscale.workers.max": 3, "topology.autoscale.window.secs": 4, "topology.spout.wait.ms": 50}
    builder = TopologyBuilder("orders", config)
    builder.set_spout("orders", Orders(keys))
    subscribe = getattr(builder.set_bolt("ask", Ask()), f"{grouping}_grouping")
    subscribe("orders", *[["key"]] if grouping == "fields" else [])
    builder.set_bolt("store", sink()).shuffle_grouping("ask")
    return builder.create_topology()


@pytest.fixture
def cluster():
    Orders.arrived, Store.batches = 0, {}
    with LocalCluster(virtual_clock=True, raise_errors=False, check_values=False, seed=1) as cluster:
        yield cluster


def load(cluster, rate, seconds):
    """Returns what autoscaling has logged."""
    for _ in range(2 * seconds):
        Orders.arrived += rate // 2
        cluster.advance(0.5)
    return [line for line in cluster.do(lambda engine: engine.nimbus.news.take()) if "autoscaling" in line]


def test_tasks_come_and_go_with_the_load_and_every_row_counts_once(cluster):
    running = cluster.submit(orders(grouping="shuffle"))
    (up,) = load(cluster, RATE, 20)
    assert "ask=4, because `ask` is" in up
    assert running.statistics().components["ask"].tasks == 4
    assert len(load(cluster, RATE // 10, 40) + load(cluster, 0, 3)) == 1
    assert running.statistics().components["ask"].tasks == 1
    assert sorted(n for batch in Store.batches.values() for n in batch) == list(range(Orders.arrived))


@pytest.mark.parametrize(
    ("topology", "why"),
    [
        (orders(keys=1), "`ask` has the hot key '0'"),
        (orders(sink=Down, grouping="shuffle"), "`store`"),
        (orders(grouping="global"), "cannot have more tasks"),
        (orders(sink=Upsert, grouping="shuffle"), "cannot have more tasks"),
    ],
)
def test_it_says_once_why_more_would_not_help(cluster, topology, why):
    running = cluster.submit(topology)
    (line,) = load(cluster, RATE, 16)
    assert "left the size unchanged" in line
    assert why in line
    assert running.statistics().components["ask"].tasks == 1


def test_a_reason_that_has_passed_is_taken_back(cluster):
    running = cluster.submit(orders(grouping="global"))
    assert len(load(cluster, RATE, 6) + load(cluster, 0, 12)) == 2
    assert running.statistics().scaling.endswith("it is enough now")


def test_the_test_kit_keeps_the_size():
    rows = [[n, n] for n in range(400)]
    result = complete_topology(orders(), config={"topology.workers": 3}, sources={"orders": rows})
    assert len(result.emitted("ask")) == 400
    assert result.statistics.scaling == ""


def test_limits_that_contradict_each_other_are_refused(cluster):
    with pytest.raises(InvalidTopology, match="workers cannot be 4"):
        cluster.submit(orders(), config={"topology.workers": 4})


def test_a_tenfold_step_takes_one_rescaling_or_three_without_lag():
    for source, steps in compare(1).items():
        assert max(step["rescalings"] for step in steps.values()) <= (1 if source == "with_lag" else 3)
        assert (steps["up"]["lag_at_end"], steps["down"]["workers"][-1]) == (0, 1)
