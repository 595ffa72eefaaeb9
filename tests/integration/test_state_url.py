"""State behind a URL that all hosts reach: a directory, and MinIO."""

from __future__ import annotations

import json
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import fsspec
import pytest
from servers.minio import Minio

from kit.chaos import wait
from kit.needs import started
from kit.placed import project_module
from rainband import LocalCluster, TopologyBuilder
from rainband.client.backups.stored_states import was_killed
from rainband.records.deploys import GetVersions
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.storage import DELETED_TOGETHER, MissingFolder, RemoteStateFiles
from rainband.sinks import FileSink

totalled = project_module("totalled")
Numbers, Total, ROWS, KEYS = totalled.Numbers, totalled.Total, totalled.ROWS, totalled.KEYS


@pytest.fixture
def minio(monkeypatch):
    with closing(started(Minio)) as server:
        server.start()
        for name, value in server.client_environment().items():
            monkeypatch.setenv(name, value)
        monkeypatch.setitem(fsspec.config.conf, "s3", server.options)
        wait(lambda: fsspec.filesystem("s3").exists(server.url), 60)
        yield server


@pytest.fixture(params=["file", "s3"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> Any:
    return (tmp_path / "state").as_uri() if request.param == "file" else f"{request.getfixturevalue('minio').url}/state"


def test_a_state_file_takes_one_request_and_many_are_deleted_together(minio):
    files = RemoteStateFiles(minio.url, "shop-1")
    files.adopt(f"{files.root}b-0", lambda: b"rows", None)
    files._cleaner.submit(int).result()
    minio.relay.requests.clear()
    for number in range(DELETED_TOGETHER + 1):
        files.adopt(newest := f"{files.root}a-{number}", lambda: b"rows", None)
        files.keep_only(f"{files.root}a-", frozenset([newest]))
    files._cleaner.shutdown()
    assert minio.relay.requests == {"PUT": DELETED_TOGETHER + 1, "POST": 1}
    assert fsspec.filesystem("s3").ls(files.root, refresh=True) == [newest, f"{files.root}b-0"]


def test_an_emptied_bucket_is_written_again_but_is_no_reason_to_go_back(minio):
    files = RemoteStateFiles(minio.url, "shop-1", creates_folder=False)
    assert not files.list_files().result().names
    files.adopt(f"{files.root}gap-a-1-1.task1", bytes, None)
    with pytest.raises(MissingFolder):
        files.read(f"{files.root}a-1")
    files.adopt(f"{files.root}a-2", bytes, None)
    with pytest.raises(DamagedFile):
        files.read(f"{files.root}a-1")


def test_state_goes_on_from_there(url: str, tmp_path: Path) -> None:
    config = {"topology.workers": 2, "topology.state.url": url, "topology.checkpoint.interval.secs": 0.2}
    builder = TopologyBuilder("totals", config=config)
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("total", Total(), parallelism=2).fields_grouping("numbers", ["key"])
    builder.set_bolt("write", FileSink(tmp_path / "totals")).shuffle_grouping("total")
    with LocalCluster(processes=True) as cluster:
        running = cluster.submit(builder.create_topology())
        for _ in range(2):
            running.wait_running(60)
            cluster.pause(0.5)
            cluster.kill_worker()
        running.wait_drained(90)
    files = (tmp_path / "totals").glob("[!.]*")  # a kill during a write leaves a hidden one
    lines = [json.loads(line) for path in files for line in path.read_text().splitlines()]
    assert sorted((row["key"], row["count"], row["total"]) for row in lines) == [
        (f"k{key}", ROWS // KEYS, sum(range(key, ROWS, KEYS))) for key in range(KEYS)
    ]


def test_the_files_of_an_ended_version_are_deleted(tmp_path: Path) -> None:
    state = tmp_path / "state"
    (state / "of-another-cluster").mkdir(parents=True)
    builder = TopologyBuilder("totals", config={"topology.state.url": state.as_uri()})
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("total", Total()).fields_grouping("numbers", ["key"])
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:

        def wait_for_folders(*wanted: str) -> None:
            until = time.monotonic() + 60
            while (found := {path.name for path in state.iterdir()}) != {"of-another-cluster", *wanted}:
                assert time.monotonic() < until, found
                cluster.pause(0.1)

        for _ in range(2):
            running = cluster.submit(builder.create_topology(), replace=True)
            running.wait_drained(90)
            wait_for_folders(running.summary().topology_id)
        running.rollback(with_state=True)  # its savepoint must not depend on the deleted files
        running.wait_drained(90)
        assert running.state("total", "k0")["count"] == ROWS // KEYS
        running.kill(drop_state=True)
        wait_for_folders()


def test_a_kill_leaves_the_state_in_its_folder_until_it_is_dropped(tmp_path: Path) -> None:
    state = tmp_path / "state"
    state.mkdir()
    builder = TopologyBuilder("totals", config={"topology.state.url": state.as_uri()})
    builder.set_spout("numbers", Numbers())
    builder.set_bolt("total", Total()).fields_grouping("numbers", ["key"])
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(90)
        running.kill()
        kept = cluster.call(GetVersions("totals")).earlier[-1]
        assert (kept.savepoint, kept.shared.url) == (None, state.as_uri())
        wait(lambda: was_killed(state.as_uri(), "totals"), 60)
        running.rollback()
        assert running.wait_drained(90).emitted == 0
        assert running.state("total", "k0")["count"] == ROWS // KEYS
        running.kill()
        running.kill(drop_state=True)
        wait(lambda: not list(state.iterdir()), 60)
