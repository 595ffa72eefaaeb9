"""The storage of a cluster in one process."""

import threading
from concurrent import futures

import pytest

from rainband import LocalCluster, Tumbling
from rainband.local.storage import DirectoryStorage, MemoryStorage
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder


@pytest.mark.parametrize("is_durable", [False, True])
def test_closing_waits_for_a_checkpoint_under_way(tmp_path, monkeypatch, is_durable):
    storage = DirectoryStorage(tmp_path / "state") if is_durable else MemoryStorage()
    files = storage._open_files(tmp_path)
    is_awaited = threading.Event()
    files._thread.submit(is_awaited.wait, 10)  # a slow disk
    monkeypatch.setattr(
        "rainband.runtime.checkpoints.storage.wait", lambda writes: (is_awaited.set(), futures.wait(writes))
    )
    files.write(f"{files.root}piece", b"state")
    storage.close()
    assert (tmp_path / "piece").read_bytes() == b"state"


@pytest.mark.parametrize("workers", [1, 4])
def test_closing_saves_the_last_results(tmp_path, workers):
    def run():
        builder = StreamBuilder("shop", {"topology.workers": workers})
        rows = [(number % 7, number) for number in range(70)]
        sales = builder.source(IterableSpout(rows, outputs=["shop", "at"], event_time="at")).key_by("shop")
        sales.window(Tumbling(100), lateness_s=0).count(parallelism=4).to("show", lambda count: None)
        with LocalCluster(state=tmp_path, record=True) as cluster:
            running = cluster.submit(builder.create_topology())
            running.wait_drained(60)
            return len(running.executed("show"))

    assert (run(), run()) == (7, 0)
