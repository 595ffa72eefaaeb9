"""A thread or an asyncio task of user code that dies is an error, and one that is looked after is not."""

import asyncio
import contextlib
import sqlite3
import sys
import threading

import pytest

from rainband import Bolt, LocalCluster, Spout, TopologyBuilder
from rainband.sources import IterableSpout
from rainband.worker.offloop.dead_feed import SILENT_S, DeadFeed

PATIENT_S = 60


@pytest.fixture(autouse=True)
def printed(monkeypatch):
    """The errors that reach the hook which the program has set."""
    errors = []
    monkeypatch.setattr(threading, "excepthook", lambda death: errors.append(death.exc_value))
    return errors


def run_thread(target, *arguments):
    thread = threading.Thread(target=target, args=arguments, name="feed")
    thread.start()
    thread.join()


async def fail():
    raise ValueError("refused")


class Feed(Spout):
    outputs = ("number",)

    def open(self, context):
        self.mailbox = context.mailbox()
        threading.Thread(target=self.consume, name="feed").start()

    def consume(self):
        for number in range(10):
            self.mailbox.emit([number], message_id=number)
        raise ConnectionResetError("the feed has closed")

    def next_tuple(self):
        pass


class Careful(Bolt):
    async def prepare(self, context):
        await asyncio.gather(asyncio.create_task(fail()), return_exceptions=True)
        asyncio.create_task(asyncio.sleep(100)).cancel()
        self.proceed = asyncio.Event()
        self.retrying = asyncio.create_task(self.retry())
        await asyncio.sleep(0)
        run_thread(sys.exit)

    async def attempt(self):
        await self.proceed.wait()
        await fail()

    async def retry(self):
        await asyncio.gather(asyncio.create_task(self.attempt()), return_exceptions=True)

    async def execute(self, tup):
        self.proceed.set()
        await self.retrying


def job(spout, bolt=None):
    builder = TopologyBuilder("job")
    builder.set_spout("feed", spout)
    if bolt is not None:
        builder.set_bolt("bolt", bolt).shuffle_grouping("feed")
    return builder.create_topology()


class Unrepeated(IterableSpout):
    max_retries = 0


def one_row():
    return Unrepeated([1], outputs=["number"])


@pytest.mark.slow
def test_a_spout_is_degraded_from_the_death_of_its_thread_until_it_emits_again(printed):
    with LocalCluster() as cluster:
        running = cluster.submit(job(Feed()))
        statistics = running.wait_until(lambda now: now.health.verdict.value == "degraded", PATIENT_S)
        assert statistics.emitted == 10
        assert "the thread 'feed' ended with ConnectionResetError" in statistics.components["feed"].degraded
        (error,) = running.errors()
        assert (error.component, error.count) == ("feed", 1)
        assert "in consume" in error.traceback
        assert [str(error) for error in printed] == ["the feed has closed"]
        running.instances("feed")[0].mailbox.emit([10], message_id=10)
        running.wait_until(lambda now: now.health.verdict.value == "healthy", PATIENT_S)


def test_handled_failures_and_the_threads_of_the_caller_are_no_errors():
    with LocalCluster() as cluster:
        running = cluster.submit(job(one_row(), Careful()))
        running.wait_drained(PATIENT_S)
        run_thread(int, "a thread of the test")
        assert running.errors() == ()


async def take_directly(task):
    await task


async def take_with_gather(task):
    await asyncio.gather(task)


async def take_with_wait(task):
    await asyncio.wait([task])
    task.result()


async def take_when_done(task):
    while not task.done():
        await asyncio.sleep(0)
    await task


async def ignore(task):
    pass


async def give_up_waiting(task):
    await asyncio.wait([task], timeout=0)


class Prefetching(Spout):
    """Its request fails in the first `next_tuple`, which then finishes."""

    outputs = ("page",)

    def __init__(self, before_failure=ignore, at_failure=ignore):
        self.before_failure = before_failure
        self.at_failure = at_failure

    async def fetch(self):
        await self.proceed.wait()
        await fail()

    async def open(self, context):
        self.proceed = asyncio.Event()
        self.request = asyncio.create_task(self.fetch())
        self.request.add_done_callback(lambda task: task.exception())  # as if to log it

    async def next_tuple(self):
        await self.before_failure(self.request)
        self.proceed.set()
        with contextlib.suppress(ValueError):
            await self.at_failure(self.request)
        for _ in range(3):  # for the request and its callbacks
            await asyncio.sleep(0)
        self.finish()


def list_errors(topology):
    with LocalCluster() as cluster:
        running = cluster.submit(topology)
        running.wait_drained(PATIENT_S)
        return [record.error for record in running.errors()]


@pytest.mark.parametrize("take", [take_directly, take_with_gather, take_with_wait, take_when_done])
def test_the_error_of_an_awaited_task_belongs_to_its_waiter(take):
    assert list_errors(job(Prefetching(at_failure=take))) == []


@pytest.mark.parametrize("before_failure", [ignore, give_up_waiting])
def test_a_task_that_nobody_awaits_is_an_error_even_at_the_end_of_the_run(before_failure):
    (error,) = list_errors(job(Prefetching(before_failure=before_failure)))
    assert "ValueError: refused" in error


class Forgetful(Bolt):
    async def prepare(self, context):
        self.flusher = asyncio.create_task(fail())

    async def execute(self, tup):
        pass


def test_the_end_of_a_run_reports_the_dead_task_of_a_bolt(capsys, monkeypatch):
    monkeypatch.setattr("rainband.worker.offloop.background.AWAIT_S", PATIENT_S)
    builder = TopologyBuilder("job")
    builder.set_spout("feed", one_row())
    builder.set_bolt("bolt", Forgetful()).shuffle_grouping("feed")
    builder.run()
    assert "ValueError: refused" in capsys.readouterr().err


class Idle(Feed):
    def consume(self):
        pass

    def close(self):
        run_thread(lambda: self.missing)


def test_a_thread_that_closing_ends_is_no_error(printed):
    with LocalCluster() as cluster:
        running = cluster.submit(job(Idle()))
        running.wait_running(PATIENT_S)
        (spout,) = cluster.do(lambda engine: engine.running_workers()[0].wiring.local_spouts).values()
    assert (len(printed), list(spout.background.failures)) == (1, [])


class Tracked(Bolt):
    def prepare(self, context):
        earlier = threading.excepthook
        threading.excepthook = lambda death: earlier(death)  # as an error tracker does

    def execute(self, tup):
        run_thread(lambda: self.missing)


def test_a_hook_of_the_user_neither_hides_nor_doubles_an_error(printed):
    with LocalCluster() as cluster:
        running = cluster.submit(job(one_row(), Tracked()))
        assert running.wait_drained(PATIENT_S).components["bolt"].errors == 1
    assert len(printed) == 1


def test_queued_rows_and_a_pause_say_nothing_about_a_dead_feed():
    feed = DeadFeed("it died", set())
    assert feed.check(5, is_held_back=False, now=0.0) == ""
    assert feed.check(5, is_held_back=True, now=100.0) == ""
    assert feed.check(9, is_held_back=False, now=200.0) == ""
    assert feed.check(9, is_held_back=False, now=200.0 + SILENT_S) == "it died, and it emits nothing"
    assert feed.check(10, is_held_back=False, now=300.0) == ""
    assert feed.check(10, is_held_back=False, now=400.0) == ""


def test_a_new_thread_in_the_same_function_replaces_a_dead_feed():
    has_begun, may_end = threading.Event(), threading.Event()

    def consume():
        has_begun.set()
        may_end.wait()

    feed = DeadFeed("it died", {consume.__code__})
    feed.check(0, is_held_back=False, now=0.0)
    assert feed.check(0, is_held_back=False, now=100.0)
    threading.Thread(target=consume, daemon=True).start()
    has_begun.wait()
    assert feed.check(0, is_held_back=False, now=200.0) == ""
    may_end.set()


def test_an_error_of_the_wrong_thread_names_its_remedy():
    database = sqlite3.connect(":memory:")
    connections["shared"] = database
    with LocalCluster() as cluster:
        running = cluster.submit(job(one_row(), Queries()))
        running.wait_drained(PATIENT_S)
        assert "Create connections and event loops in prepare or open" in running.errors("bolt")[0].error
    connections.pop("shared").close()


connections = {}


class Queries(Bolt):
    def execute(self, tup):
        connections["shared"].execute("SELECT 1")
