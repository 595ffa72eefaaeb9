"""What sinks have written into a home outlasts it."""

import logging
import os
import shutil
import sqlite3
import zipfile
from contextlib import closing
from functools import partial

import pytest
from msgspec.structs import replace

from kit.clusters import word_count
from rainband.records.heartbeats import HeartbeatReply
from rainband.records.placement import Assignment, TopologyStatus
from rainband.runtime.host import directories, outputs
from rainband.runtime.host.outputs import SINK_PATHS, keep_outputs, note_sink_path, start_sink_paths
from rainband.supervisor.cleanup import DirectoryCleanup
from rainband.supervisor.core import ReportTimes, SupervisorCore
from rainband.supervisor.disk import SupervisorDisk

RUN = "my-shop-2-17"
UPLOADED = ["job.py", "data/rates.csv", "shop.db"]


def make_home(state, run=RUN, has_state=True):
    home = state.resolve() / "topologies" / run
    home.mkdir(parents=True)
    with zipfile.ZipFile(home / "bundle.zip", "w") as archive:
        for name in UPLOADED:
            archive.writestr(f"code/{name}", "seed")
        archive.extractall(home)
    plan = word_count()
    plan.components["count"] = replace(plan.components["count"], stateful=has_state)
    (home / "plan.msgpack").write_bytes(plan.encode())
    start_sink_paths(home)
    return home


def write(home, *names, text="rows"):
    for name in names:
        path = home / "code" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def note(home, *names):
    return [note_sink_path(home, str(home / "code" / name)) for name in names]


def files_in(folder):
    return sorted(path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())


@pytest.mark.parametrize(
    ("paths", "written", "kept"),
    [
        (["out"], ["out/a=1/0.csv", "out/.staged/.w-1", "cache.txt"], ["out/.staged/.w-1", "out/a=1/0.csv"]),
        (["new.db"], ["new.db", "new.db-wal", "new.db-shm", "new.db.txt"], ["new.db", "new.db-shm", "new.db-wal"]),
        (["shop.db"], ["shop.db"], ["shop.db"]),
        (["shop.db"], ["shop.db-journal"], ["shop.db", "shop.db-journal"]),
        (["data"], ["data/0.csv"], ["data/0.csv"]),
        (["."], ["0.csv", "data/1.csv"], ["0.csv", "data/1.csv"]),
        (["out/b", "out", "out/x.db"], ["out/0", "out/b/1", "out/x.db"], ["out/0", "out/b/1", "out/x.db"]),
        (["out", "../out"], ["out/0", "../out/1"], ["_parent/out/1", "out/0"]),
        ([".."], ["../0.csv"], ["_parent/0.csv"]),
        (["größe\n*"], ["größe\n*/0"], ["größe\n*/0"]),
    ],
)
def test_only_the_output_of_sinks_is_kept(tmp_path, paths, written, kept):
    home = make_home(tmp_path)
    note(home, *paths)
    write(home, *written)
    folder = keep_outputs(home)
    assert folder == tmp_path.resolve() / "outputs" / "my-shop" / RUN
    assert files_in(folder) == kept
    assert keep_outputs(home) is None


def test_a_changed_upload_is_kept_although_a_copy_has_lost_its_time(tmp_path):
    home = make_home(tmp_path)
    note(home, "shop.db")
    write(home, "shop.db")
    os.utime(home / "code" / "shop.db", (1000, 1000))
    assert files_in(keep_outputs(home)) == ["shop.db"]


def test_a_worker_learns_where_its_output_will_be(tmp_path):
    home = make_home(tmp_path)
    assert note(home, "out", "../../results") == [tmp_path.resolve() / "outputs/my-shop" / RUN / "out", None]


def test_a_run_without_output_leaves_no_folder(tmp_path):
    home = make_home(tmp_path)
    note(home, "out", "shop.db", "data")
    assert keep_outputs(home) is None
    assert not (tmp_path / "outputs").exists()


def test_rows_that_are_only_in_the_log_can_be_read(tmp_path):
    home = make_home(tmp_path)
    note(home, "new.db")
    with closing(sqlite3.connect(tmp_path / "new.db")) as database:
        database.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t (n); INSERT INTO t VALUES (7);")
        for path in tmp_path.glob("new.db*"):  # as a killed worker leaves them
            shutil.copy(path, home / "code")
    with closing(sqlite3.connect(keep_outputs(home) / "new.db")) as database:
        assert database.execute("SELECT n FROM t").fetchall() == [(7,)]


def test_a_run_that_returns_to_a_host_overwrites_nothing(tmp_path):
    folders = []
    for text in "first", "second", "third":
        home = make_home(tmp_path)
        note(home, "new.db")
        write(home, "new.db", text=text)
        folders.append(keep_outputs(home))
        shutil.rmtree(home)
    assert [folder.name for folder in folders] == [RUN, f"{RUN}.2", f"{RUN}.3"]
    assert [(folder / "new.db").read_text() for folder in folders] == ["first", "second", "third"]


@pytest.mark.parametrize("noted", [[], ["../out"]])
def test_a_home_of_an_earlier_release_keeps_all_new_files(tmp_path, noted):
    home = make_home(tmp_path)
    (home / SINK_PATHS).unlink()
    write(home, "out/0", "shop.db")
    note(home, *noted)
    assert files_in(keep_outputs(home)) == ["out/0", "shop.db"]


def test_such_a_home_without_sinks_keeps_nothing(tmp_path):
    home = make_home(tmp_path, has_state=False)
    (home / SINK_PATHS).unlink()
    write(home, "cache.txt")
    assert keep_outputs(home) is None


def test_an_interrupted_move_continues(tmp_path, monkeypatch):
    home = make_home(tmp_path)
    note(home, "shop.db")
    write(home, "shop.db-wal")

    def move_one(source, destination):
        os.rename(source, destination)
        raise OSError("power cut")

    monkeypatch.setattr(outputs.shutil, "move", move_one)
    with pytest.raises(OSError, match="power cut"):
        keep_outputs(home)
    monkeypatch.undo()
    assert files_in(keep_outputs(home)) == ["shop.db", "shop.db-wal"]


def test_a_home_stays_until_its_output_has_moved(tmp_path, caplog):
    disk = SupervisorDisk(tmp_path)
    runs = [RUN, "other-3-18"]
    home, _ = [make_home(tmp_path, run) for run in runs]
    note(home, "out")
    write(home, "out/0")
    (tmp_path / "outputs").write_text("in the way")
    disk.memory.assignments = {run: Assignment(run, 1, TopologyStatus.ACTIVE, (), {}) for run in runs}
    core = SupervisorCore(disk.memory, {}, ReportTimes(1.0, 30.0, 1.0), 0.0)
    core.answered(HeartbeatReply(), 0.0)
    introduce = partial(directories.write_control, disk.topologies, "127.0.0.1:2", "token")
    introduce()
    cleanup = DirectoryCleanup(disk, introduce, 1000.0, core)
    for _ in range(2):
        cleanup.clean(set(), 1.0, 1.0)
    assert disk.homes() == [RUN]
    (error,) = [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR]
    assert "the output of its sinks cannot be moved" in error

    (tmp_path / "outputs").unlink()
    cleanup.clean(set(), 2.0, 2.0)
    assert disk.homes() == []
    assert files_in(tmp_path / "outputs") == [f"my-shop/{RUN}/out/0"]
    disk.close()
