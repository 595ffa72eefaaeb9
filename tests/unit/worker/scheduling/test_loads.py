"""Shuffle follows the load of its targets, and large rows are limited in bytes."""

import asyncio
from dataclasses import dataclass

import numpy
import pandas
import pyarrow
import pytest

from rainband import Bolt, LocalCluster, Spout, StatefulBolt, TopologyBuilder
from rainband.worker.flow.bulk import Bulk


class Endless(Spout):
    outputs = ("value",)
    number = 0

    def __init__(self, values=(0,), per_call=1):
        self.values, self.per_call = values, per_call

    def next_tuple(self):
        for _ in range(self.per_call):
            self.number += 1
            self.emit([self.values[self.number % len(self.values)]], message_id=self.number)


class Sleeps(Bolt):
    max_in_flight = 1

    def __init__(self, seconds):
        self.seconds = seconds

    def prepare(self, context):
        self.own_s = self.seconds[context.task_index]

    async def execute(self, tup):
        await asyncio.sleep(self.own_s)


def after(seconds, spout, calls_s, workers, **config):
    builder = TopologyBuilder("load", config={"topology.workers": workers, **config})
    builder.set_spout("rows", spout)
    builder.set_bolt("work", Sleeps(calls_s), parallelism=len(calls_s)).shuffle_grouping("rows")
    with LocalCluster(virtual_clock=True, record=False) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(seconds)
        return running.statistics()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("calls_s", "workers"), [((0.2, 0.01), 1), ((0.2, 0.01), 3), ((0.02, 0.04, 0.3), 2), ((0.02, 0.02, 0.02), 2)]
)
def test_each_task_works_at_its_own_pace(calls_s, workers):
    now = after(5, Endless(per_call=4), calls_s, workers, **{"topology.max.spout.pending": 40})
    executed = [task.executed for task in now.tasks if task.component == "work"]
    assert executed == pytest.approx([now.workers[0].uptime_s / call_s for call_s in calls_s], rel=0.15)


@dataclass
class Picture:
    pixels: bytes


LARGE = bytes(300_000)
VALUES = {
    "bytes": [LARGE],
    "nested": [{"id": 1, "pages": [Picture(LARGE)]}],
    "array": [numpy.zeros(len(LARGE), "u1")],
    "arrow": [pyarrow.record_batch({"pixels": [LARGE]})],
}


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("kind", VALUES)
def test_few_large_rows_wait_for_a_slow_task(kind, workers):
    now = after(1.5, Endless(VALUES[kind]), [0.05], workers, **{"topology.executor.receive.buffer.bytes": 1_000_000})
    assert now.acked >= 18
    assert now.pending <= 10


@pytest.mark.parametrize("workers", [1, 2])
def test_a_batch_timeout_makes_room_for_one_batch_of_large_rows(workers):
    config = {"topology.batch.timeout.ms": 500, "topology.batch.size": 6}
    now = after(1.5, Endless([LARGE]), [0.05], workers, **config, **{"topology.executor.receive.buffer.bytes": 1024})
    assert 6 <= now.pending <= 14


class Broken(StatefulBolt):
    def execute(self, tup):
        raise ConnectionError("down")


def test_few_large_rows_wait_for_a_retry():
    builder = TopologyBuilder("retried", config={"topology.checkpoint.interval.secs": 60})
    builder.set_spout("rows", Endless([bytes(1 << 20)]))
    builder.set_bolt("broken", Broken()).global_grouping("rows")
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(0.3)
        assert 32 <= running.statistics().emitted <= 45


def test_the_texts_of_a_data_frame_count():
    assert Bulk().weigh((pandas.DataFrame({"id": [1, 2], "page": ["x" * 50_000] * 2}),)) > 100_000


def test_rows_that_are_too_large_give_their_bytes_back():
    config = {"topology.executor.receive.buffer.bytes": 1024, "topology.max.value.bytes": 4096}
    now = after(1.5, Endless([1, bytes(5000), bytes(2000)]), [0.02], 2, **config)
    assert now.acked >= 40
