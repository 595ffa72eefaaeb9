"""New tasks share the backlog of a shuffle, but not one whose order matters."""

import asyncio

import pytest

from rainband import Bolt, LocalCluster, Sink, TopologyBuilder
from rainband.errors import Refused
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

pytestmark = pytest.mark.slow

ROWS = 120
WRITTEN = []


async def score(number):
    await asyncio.sleep(0.05 * (1 + number % 3))
    return number


class Model(Bolt):
    outputs = ("n",)
    max_in_flight = 1

    async def execute(self, tup):
        self.emit([await score(tup["n"])])


class Store(Sink):
    def write(self, tups, batch):
        WRITTEN.extend(tup.values[-1] for tup in tups)


def build(tasks=1, key=None):
    builder = TopologyBuilder("job", config={"topology.workers": 2})
    builder.set_spout("rows", IterableSpout([(number % 5, number) for number in range(ROWS)], outputs=["key", "n"]))
    model = builder.set_bolt("model", Model(), parallelism=tasks)
    if key:
        model.fields_grouping("rows", [key])
    else:
        model.shuffle_grouping("rows")
    builder.set_bolt("store", Store()).global_grouping("model")
    return builder.create_topology()


def rescale(topology, successor=None):
    """Return the calls of each task of the model."""
    WRITTEN.clear()
    with LocalCluster(virtual_clock=True, seed=1, burst=ROWS) as cluster:
        running = cluster.submit(topology)
        cluster.advance(1)
        if successor is None:
            running.rebalance(parallelism={"model": 4}, wait_s=0)
        else:
            running = cluster.submit(successor, replace=True, wait_s=0)
        statistics = running.wait_drained(60)
    assert sorted(WRITTEN) == list(range(ROWS))
    return [task.executed for task in statistics.tasks if task.component == "model"]


@pytest.mark.parametrize("by_deploy", [False, True])
def test_a_shuffles_backlog_is_shared(by_deploy):
    calls = rescale(build(), build(tasks=4) if by_deploy else None)
    assert len(calls) == 4
    assert min(calls) > ROWS / 8


def test_each_key_keeps_its_order():
    rescale(build(key="key"))
    for key in range(5):
        assert [number for number in WRITTEN if number % 5 == key] == list(range(key, ROWS, 5))


def test_an_ordered_stream_gets_no_tasks_that_would_reorder_it():
    builder = StreamBuilder("job")
    scores = builder.source(range(ROWS)).map(score, name="model", max_in_flight=1)
    scores.key_by(lambda number: 0).map_with_state(lambda _, number: (number, number), start=0).write(Store())
    WRITTEN.clear()
    with LocalCluster(virtual_clock=True, seed=1, burst=ROWS) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(1)
        with pytest.raises(Refused, match="'model' has 4 tasks, in which rows can overtake each other"):
            running.rebalance(parallelism={"model": 4}, wait_s=0)
        running.wait_drained(60)
    assert list(range(ROWS)) == WRITTEN
