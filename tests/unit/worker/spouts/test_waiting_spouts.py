"""Spouts that wait for a queue: when they get their acks, and what is said about rows that they hold."""

import asyncio
import threading

import pytest
from msgspec.structs import replace

from rainband import Bolt, LocalCluster, Spout, TopologyBuilder
from rainband.cli.text.failures import side_notes
from rainband.runtime.health.checks import of_reports
from rainband.sources import IterableSpout
from rainband.worker.offloop.call import CURRENT_CALL
from rainband.worker.spouts.off_loop import GIVE_WAY_S


class Work(Bolt):
    def execute(self, tup):
        pass


def build(spout):
    builder = TopologyBuilder("jobs")
    builder.set_spout("jobs", spout)
    builder.set_bolt("work", Work()).shuffle_grouping("jobs")
    return builder.create_topology()


class Polling(Spout):
    """Its second poll lasts until the first ack waits for the thread."""

    outputs = ("number",)
    blocking = True

    def __init__(self, finishes_in_ack):
        self.finishes_in_ack = finishes_in_ack
        self.polls = 0
        self.polls_at_acks = []

    def next_tuple(self):
        self.polls += 1
        while self.polls == 2 and not self.polls_at_acks and CURRENT_CALL.get().owner.thread_queue.empty():
            threading.Event().wait(0.001)
        if self.polls == 2:
            threading.Event().wait(2 * GIVE_WAY_S)
        self.emit([self.polls], message_id=self.polls)
        if self.polls == 10:
            self.finish()

    def ack(self, message_id):
        self.polls_at_acks.append(self.polls)
        if self.finishes_in_ack:
            self.finish()


@pytest.mark.parametrize("finishes_in_ack", [False, True])
def test_an_ack_waits_for_one_call_at_most(finishes_in_ack):
    with LocalCluster() as cluster:
        running = cluster.submit(build(Polling(finishes_in_ack)))
        running.wait_drained(60)
        [spout] = running.instances("jobs")
    assert spout.polls_at_acks[0] <= 2
    assert len(spout.polls_at_acks) == spout.polls == (spout.polls_at_acks[0] if finishes_in_ack else 10)


class Consuming(Spout):
    outputs = ("number",)

    def __init__(self, messages, wait_s):
        self.messages = messages
        self.wait_s = wait_s

    async def next_tuple(self):
        for number in range(self.messages):
            await asyncio.sleep(self.wait_s)
            self.emit([number], message_id=None)


def test_rows_that_a_call_holds_give_one_notice_and_leave_the_verdict():
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(Consuming(messages=16, wait_s=1)))
        cluster.advance(10)
        assert not running.errors()
        cluster.advance(5)
        statistics = running.statistics()
        assert statistics.health.verdict == "healthy"
        assert "Return after each message" in statistics.diagnosis.text
        assert side_notes(statistics) == [statistics.diagnosis.text]
        cluster.advance(5)
        assert not side_notes(running.statistics())
        cluster.advance(11)
        assert [(error.count, "next_tuple" in error.error) for error in running.errors()] == [(0, True)]


@pytest.mark.parametrize(("messages", "wait_s"), [(1, 13), (50, 0.1)])
def test_a_long_poll_and_short_loops_get_no_notice(messages, wait_s):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(Consuming(messages, wait_s)))
        cluster.advance(26)
        assert not running.errors()


@pytest.mark.parametrize("component", ["jobs", "work"])
def test_health_advises_a_spout_that_blocks_its_worker_to_return(component):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(IterableSpout([1])))
        cluster.advance(2)
        statistics = running.statistics()
    [task] = [task.task for task in statistics.tasks if task.component == component]
    worker = replace(statistics.workers[0], host="h", port=6700, blocked_by=task)
    [finding] = of_reports(replace(statistics, workers=(worker,), silent={"h:6700": 12.0}))
    assert f"`{component}` has not returned and is blocking its worker: h:6700 for 12 s." in finding.text
    assert ("return after each message" in finding.text) == (component == "jobs")
    assert finding.cure == "See: rainband stacks jobs"


RELEASED = threading.Event()


class Holding(Spout):
    outputs = ("number",)

    def next_tuple(self):
        self.emit([1], message_id=1)
        RELEASED.wait(30)
        self.finish()


@pytest.mark.slow
def test_a_local_run_reports_a_plain_spout_while_it_blocks_the_engine(monkeypatch, caplog):
    def release_at_advice(record):
        if "Return after each message" in record.getMessage():
            RELEASED.set()
        return True

    RELEASED.clear()
    monkeypatch.setattr("rainband.local.drivers.HELD_S", 0.0)
    with caplog.filtering(release_at_advice), LocalCluster() as cluster:
        cluster.submit(build(Holding())).wait_drained(60)
    assert caplog.text.count("jobs: next_tuple has held rows") == 1
