"""PushSource, and queues as sources."""

import asyncio
import threading
from dataclasses import dataclass
from functools import partial

import pytest

from kit.queries import Collect, cluster_to_kill_in, written
from rainband import LocalCluster, UsageError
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
