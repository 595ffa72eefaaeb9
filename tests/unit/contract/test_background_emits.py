"""An emit from a user's own asyncio task or thread is refused where nobody listens, so the worker reports it."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from rainband import Bolt, EmitRefused, LocalCluster, State, StatefulBolt, TopologyBuilder, run_topology
from rainband.errors import StateRefused
from rainband.sources import IterableSpout


class Background:
    outputs = ("user",)
    delay_s = 0.1

    def prepare(self, context):
        self.tasks = []

    async def execute(self, tup):
        self.tasks.append(asyncio.create_task(self.send(tup["user"])))

    async def send(self, user):
        await asyncio.sleep(self.delay_s)
        self.emit([user])

    def cleanup(self):
        for task in self.tasks:
            if task.done():
                task.exception()  # or asyncio would log it in another test


class Notify(Background, Bolt):
    pass


class StatefulNotify(Background, StatefulBolt):
    sent = State(0)


class CountsLater(StatefulNotify):
    async def send(self, user):
        await asyncio.sleep(self.delay_s)
        self.sent += 1


class Waits(Notify):
    async def execute(self, tup):
        await asyncio.create_task(self.send(tup["user"]))


class Pooled(Bolt):
    outputs = ("user",)

    def __init__(self, blocking=False, reads_result=False):
        self.blocking = blocking
        self.reads_result = reads_result

    def execute(self, tup):
        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(self.emit, tup.values)
        if self.reads_result:
            future.result()


def mail(bolt):
    builder = TopologyBuilder("mail")
    builder.set_spout("users", IterableSpout(["ann", "ben"], outputs=["user"]))
    builder.set_bolt("notify", bolt).fields_grouping("users", ["user"])
    return builder.create_topology()


each_bolt = pytest.mark.parametrize(
    "bolt", [Notify(), StatefulNotify(), Pooled(), Pooled(blocking=True)], ids=["task", "state", "thread", "blocking"]
)


@each_bolt
def test_a_background_emit_shows_in_the_errors(bolt):
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(mail(bolt))
        cluster.advance(3)
        assert running.statistics().components["notify"].errors == 2
        assert "by a background task or thread. Its tuple was not sent" in running.errors()[0].error


@each_bolt
def test_a_background_emit_fails_a_test(bolt):
    with pytest.raises(EmitRefused, match="background task"):
        run_topology(mail(bolt))


def test_a_background_task_that_uses_state_fails_a_test():
    with pytest.raises(StateRefused, match="outside a call"):
        run_topology(mail(CountsLater()))


def test_a_task_that_the_call_awaits_may_emit():
    assert sorted(run_topology(mail(Waits())).emitted("notify")) == [("ann",), ("ben",)]


def test_a_refusal_that_the_callback_raises_counts_once():
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(mail(Pooled(reads_result=True)))
        cluster.advance(3)
        bolt = running.statistics().components["notify"]
    assert bolt.errors == bolt.executed > 0
