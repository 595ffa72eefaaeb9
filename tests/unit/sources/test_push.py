"""PushSource, and queues as sources."""

import asyncio
import threading
from dataclasses import dataclass
from functools import partial

import pytest

from kit.queries import Collect, cluster_to_kill_in, written
from rainband import Bolt, LocalCluster, Sink, TopologyBuilder, Tumbling, UsageError
from rainband.packaging.bundle import pack
from rainband.sources import PushSource
from rainband.streams import StreamBuilder

GOT = []
QUEUES = []


@dataclass
class Click:
    page: str
    count: int


def keep(row):
    GOT.append(row)


def topology_of(source):
    GOT.clear()
    builder = StreamBuilder("pushed")
    builder.source(source).to("keep", keep)
    return builder.create_topology()


def test_rows_count_once_through_a_kill_and_a_bad_one_is_a_letter():
    clicks, builder = PushSource(of=Click, size=5), StreamBuilder("clicks", {"topology.workers": 2})
    builder.source(clicks).to("sink", Collect())
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_running(5)
        for number in range(60):
            clicks.put({"page": "home", "count": number} if number % 2 else Click("home", number))
            if number % 10 == 0:
                cluster.advance(0.4)
            if number == 45:
                cluster.kill_worker("source")
        clicks.put({"page": "home", "count": "many"})
        clicks.close()
        running.wait_drained(60)
        assert running.dead_letters().kept == 1
    assert sorted(written()) == [("home", number) for number in range(60)]
    with pytest.raises(UsageError, match="has ended"):
        clicks.put(Click("home", 1))


@pytest.mark.slow
def test_put_waits_for_the_job_in_a_thread_and_in_a_coroutine():
    source = PushSource(size=2)
    topology = topology_of(source)

    async def handler():
        await source.put({"row": 0})
        await source.put({"row": 1})
        waiting = asyncio.ensure_future(source.put({"row": 2}))
        thread = threading.Thread(target=source.put, args=[{"row": 3}])
        thread.start()
        assert not (await asyncio.wait([waiting], timeout=0.03))[0]
        assert thread.is_alive()
        with LocalCluster() as cluster:
            running = cluster.submit(topology)
            await waiting
            thread.join()
            source.end()
            running.wait_drained(30)

    asyncio.run(handler())
    assert GOT == [{"row": row} for row in range(4)]


def test_it_is_refused_for_a_cluster():
    with pytest.raises(UsageError, match="WebhookSpout"):
        pack(topology_of(PushSource()))


async def read(queue=None):
    for _ in range(3):
        yield await (queue or QUEUES[-1]).get()


def test_a_queue_of_asyncio_is_refused_or_works():
    QUEUES.append(queue := asyncio.Queue())
    for source in (queue, queue.get, partial(read, queue)):
        with pytest.raises(UsageError, match="PushSource"):
            topology_of(source)
    with LocalCluster() as cluster:
        running = cluster.submit(topology_of(read))
        for number in range(3):
            queue.put_nowait(number)
            running.wait_until(lambda statistics, number=number: number in GOT, 30)


class Table(Sink):
    key = ("key", "start")

    def write(self, tups, batch):
        if "down" in GOT:
            raise ConnectionError("the database is down")
        GOT.extend([(tup["start"], tup["value"]) for tup in tups])


def put_and_close(times, *, ends=False, **options):
    source, builder = PushSource(event_time="at"), StreamBuilder("views", {"topology.checkpoint.interval.secs": 600})
    builder.source(source).key_by("page").window(Tumbling(10), lateness_s=0).count().to("table", Table())
    with LocalCluster(**options) as cluster:
        cluster.submit(builder.create_topology())
        for at in times:
            source.put({"page": "/", "at": at})
        if ends:
            source.end()


@pytest.mark.slow
def test_closing_writes_what_was_put_and_the_next_run_continues_the_open_window(tmp_path, caplog):
    GOT.clear()
    put_and_close(range(15), state=tmp_path)
    assert GOT == [(0, 10)]
    put_and_close(range(15, 18), ends=True, state=tmp_path)
    assert GOT == [(0, 10), (10, 8)]
    assert "lost" not in caplog.text


def test_closing_waits_for_retries_and_not_for_the_end_of_other_sources():
    errors = [OSError()] * 3

    def check(row):
        if errors:
            raise errors.pop()
        return row

    source, builder = PushSource(), StreamBuilder("busy")
    builder.source(source).map(check).to("sink", Collect())
    builder.source(range(10**9)).to("others", str)
    with cluster_to_kill_in() as cluster:
        cluster.submit(builder.create_topology())
        source.put("row")
    assert written() == [("row",)]


@pytest.mark.parametrize("is_active", [True, False])
def test_closing_says_how_many_rows_it_could_not_write(caplog, is_active):
    GOT[:] = ["down"]
    source, builder = PushSource(outputs=["key", "start", "value"]), StreamBuilder("views")
    builder.source(source).to("table", Table())
    cluster = LocalCluster(virtual_clock=True)
    cluster.submit(builder.create_topology(), active=is_active)
    for number in range(7):
        source.put((number, 0, 1))
    cluster.close(timeout_s=1)
    assert "views: 7 rows passed to put() were lost" in caplog.text


class Staging(Sink):
    publish_staged_s = 600
    staged = 0

    def write(self, tups, batch):
        self.staged += len(tups)

    def publish_staged(self):
        GOT.extend(["published"] * self.staged)
        self.staged = 0


def test_closing_publishes_staged_rows_although_another_sink_is_down():
    GOT[:] = ["down"]
    source, builder = PushSource(outputs=["key", "start", "value"]), StreamBuilder("views")
    views = builder.source(source)
    views.to("table", Table())
    views.to("lake", Staging())
    cluster = LocalCluster(virtual_clock=True)
    cluster.submit(builder.create_topology())
    for number in range(7):
        source.put((number, 0, 1))
    cluster.close(quiet=True, timeout_s=1)
    assert GOT.count("published") == 7


class Ticking(Bolt):
    outputs = ("key", "start", "value")

    def execute(self, tup):
        self.emit(tup.values)

    def tick(self):
        self.emit(["tick", 0, 0])


def test_ticks_do_not_keep_a_cluster_open_whose_sink_is_down(caplog):
    GOT[:] = ["down"]
    source, builder = PushSource(outputs=Ticking.outputs), TopologyBuilder("views")
    builder.set_spout("views", source)
    builder.set_bolt("ticking", Ticking(), config={"topology.tick.tuple.freq.secs": 1}).shuffle_grouping("views")
    builder.set_bolt("table", Table()).shuffle_grouping("ticking")
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology())
        source.put((1, 0, 1))
        cluster.close(quiet=True, timeout_s=2)
    assert "views: 1 row passed to put() was lost" in caplog.text
