"""`FileSpout(changes=True)` mirrors a folder."""

import os
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import ClassVar

import fsspec
import pytest

from kit.reading import keeping, kept, read
from rainband import LocalCluster, Sink, TopologyBuilder, UsageError
from rainband.connectors.files.source.listing import LocalFiles
from rainband.formats import Parquet, Raw
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream


@pytest.fixture(autouse=True)
def docs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("docs").mkdir()
    Path("docs/a").write_text("one")
    Path("docs/b").write_text("two")


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        yield cluster


def mirroring(path="docs", tasks=1, config=None, **options):
    options = {"changes": True, "settle_s": 0.3, **options}
    config = {"topology.spout.wait.ms": 100, **(config or {})}
    return keeping(FileSpout(path, format=Raw(), follow=True, **options), tasks, config)


class Mirror:
    def __init__(self, cluster, *arguments, **options):
        self.cluster, self.seen = cluster, 0
        self.running = cluster.submit(mirroring(*arguments, **options))
        self.first = self.news()

    def news(self, seconds=2):
        self.cluster.advance(seconds)
        rows = kept(self.running)[self.seen :]
        self.seen += len(rows)
        return rows

    def outage(self):
        return self.running.statistics().components["rows"].outage


@pytest.mark.parametrize("path", ["docs", "./docs/", "docs/*", "**/?"])
def test_each_kind_of_change_is_a_row(cluster, path):
    mirror = Mirror(cluster, path, metadata=["path"])
    assert mirror.first == [(b"one", "docs/a", "snapshot"), (b"two", "docs/b", "snapshot")]
    Path("docs/a").write_text("")
    Path("docs/b").rename("docs/c")
    assert mirror.news() == [(None, "docs/b", "delete"), (b"", "docs/a", "update"), (b"two", "docs/c", "insert")]
    Path("docs/c").touch()
    assert mirror.news() == []
    assert not mirror.running.errors()


def test_an_edit_that_keeps_the_size_and_the_time_is_found(cluster):
    mirror, before = Mirror(cluster), os.stat("docs/a")
    while os.stat("docs/a").st_ctime_ns == before.st_ctime_ns:
        Path("docs/a").write_text("six")
        os.utime("docs/a", ns=(before.st_atime_ns, before.st_mtime_ns))
    assert mirror.news() == [(b"six", "docs/a", "update")]


def test_changes_while_the_job_is_down_are_found(cluster):
    mirror = Mirror(cluster)
    mirror.running.kill(savepoint="saved")
    Path("docs/b").rename("docs/c")
    mirror.running = cluster.submit(mirroring(tasks=3), start_from="saved")
    assert mirror.news() == [(None, "docs/b", "delete"), (b"two", "docs/c", "insert")]


def test_a_deploy_deletes_what_the_pattern_no_longer_matches(cluster):
    mirror = Mirror(cluster)
    mirror.running = cluster.submit(mirroring("docs/a*"), replace=True)
    assert mirror.news() == [(None, "docs/b", "delete")]


@pytest.mark.parametrize("changes", [True, False])
def test_turning_changes_on_or_off_reads_the_files_again(cluster, changes):
    mirror = Mirror(cluster, changes=not changes)
    mirror.running = cluster.submit(mirroring(changes=changes), replace=True)
    assert [row[0] for row in mirror.news()] == [b"one", b"two"]


@pytest.mark.parametrize("path", ["docs", "docs/*", ["docs/a", "docs/b"]])
def test_a_missing_folder_deletes_nothing_but_an_empty_one_does(cluster, path):
    mirror = Mirror(cluster, path)
    Path("docs").rename("away")
    assert mirror.news() == []
    assert "docs is missing" in mirror.outage()
    Path("docs").mkdir()
    assert [op for _, _, op in mirror.news()] == ["delete", "delete"]
    assert not mirror.outage()


def refuse(*arguments):
    raise PermissionError(13, "Permission denied")


@pytest.mark.parametrize("path", ["docs", "docs/*"])
def test_a_folder_that_cannot_be_listed_deletes_nothing(cluster, monkeypatch, path):
    mirror = Mirror(cluster, path)
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", refuse)
        assert mirror.news() == []
    Path("docs/a").unlink()
    assert mirror.news(5) == [(None, "docs/a", "delete")]


def test_an_unreadable_file_waits_while_the_others_continue(cluster, monkeypatch):
    opens = LocalFiles.open
    with monkeypatch.context() as patch:
        patch.setattr(LocalFiles, "open", lambda files, one: refuse() if one.path == "docs/a" else opens(files, one))
        mirror = Mirror(cluster)
        assert mirror.first == [(b"two", "docs/b", "snapshot")]
        assert "docs/a" in mirror.outage()
    assert mirror.news() == [(b"one", "docs/a", "snapshot")]


def test_a_file_that_is_too_large_is_one_dead_letter(cluster):
    mirror = Mirror(cluster, config={"topology.max.value.bytes": 2000})
    Path("docs/a").write_bytes(bytes(3000))
    assert mirror.news() == []
    Path("docs/a").unlink()
    assert mirror.news() == [(None, "docs/a", "delete")]
    assert mirror.running.statistics().dead_letters == 1


def stateless():
    builder = StreamBuilder("stateless", config={"topology.spout.wait.ms": 100})
    builder.source(FileSpout("docs", format=Raw(), follow=True, changes=True, settle_s=0.3), name="rows").map(len)
    return builder.create_topology()


def test_a_list_that_is_too_long_without_checkpoints_is_reported(cluster, monkeypatch):
    monkeypatch.setattr("rainband.worker.spouts.position_saver.POSITIONS_BYTES_MAX", 300)
    Path("docs", "c" * 200).write_text("three")
    running = cluster.submit(stateless())
    cluster.advance(3)
    (finding,) = running.statistics().health.findings
    assert (finding.kind, finding.verdict, finding.component) == ("no_position", "degraded", "rows")
    assert "sink or state" in finding.cure
    Path("docs", "c" * 200).unlink()
    cluster.advance(3)
    assert not running.statistics().health.findings


def test_a_url_is_mirrored(cluster, tmp_path):
    files, folder = fsspec.filesystem("memory"), f"/{tmp_path.name}"
    files.pipe({f"{folder}/a": b"one", f"{folder}/b": b"two"})
    mirror = Mirror(cluster, f"memory://{folder}", settle_s=0)
    files.rm(f"{folder}/a")
    files.pipe(f"{folder}/b", b"")
    assert mirror.news(6) == [(None, f"{folder}/a", "delete"), (b"", f"{folder}/b", "update")]
    files.rm(folder, recursive=True)


@pytest.mark.slow
def test_the_mirror_is_exact_through_kills_and_deploys(cluster):
    dice, mirror = Random(1), Mirror(cluster)
    for step in range(40):
        path = Path("docs", dice.choice("abcd"))
        path.unlink() if path.exists() and dice.random() < 0.5 else path.write_text("x" * step)
        cluster.advance(dice.random())
        if step % 10 == 9:
            mirror.running = cluster.submit(mirroring(tasks=dice.randint(1, 3)), replace=True)
        elif step % 5 == 2:
            cluster.kill_worker()
        mirror.running.wait_running(60)
    table = {}
    for content, path, op in mirror.first + mirror.news():
        assert (table.pop(path, None) is not None) == (op in ("update", "delete"))
        if op != "delete":
            table[path] = content
    assert table == folder()


class Table(Sink):
    """An at-least-once destination, which keeps what it was given before a crash."""

    allows_at_least_once = True
    rows: ClassVar[dict[str, bytes]] = {}

    def write(self, tups, batch):
        for content, path, op in (tup.values for tup in tups):
            if op == "delete":
                self.rows.pop(path, None)
            else:
                self.rows[path] = content


def into_table(follow=True):
    Table.rows.clear()
    config = {"topology.sink.delivery": "at-least-once", "topology.checkpoint.interval.secs": 3}
    builder = TopologyBuilder("early", config={**config, "topology.spout.wait.ms": 100})
    builder.set_spout("rows", FileSpout("docs", format=Raw(), follow=follow, changes=True, settle_s=0))
    builder.set_bolt("table", Table()).global_grouping("rows")
    return builder.create_topology()


def folder():
    return {str(path): path.read_bytes() for path in Path("docs").iterdir()}


def put(path, content):
    path.unlink() if content is None else path.write_bytes(content)


@pytest.mark.parametrize(("name", "briefly"), [("c", b"new"), ("a", b"edited"), ("a", None)])
def test_a_change_that_is_undone_during_a_crash_leaves_no_trace_in_an_at_least_once_sink(cluster, name, briefly):
    running, path = cluster.submit(into_table()), Path("docs", name)
    cluster.advance(3.5)  # just after a checkpoint
    before = folder()
    put(path, briefly)
    for _ in range(300):
        if Table.rows != before:
            break
        cluster.advance(0.01)
    assert Table.rows == folder()
    cluster.kill_worker()
    put(path, before.get(str(path)))
    running.wait_running(60)
    cluster.advance(3)
    assert Table.rows == before


@pytest.mark.parametrize("is_bounded", [False, True])
def test_a_run_that_ends_fills_an_at_least_once_sink(cluster, is_bounded):
    topology = into_table(follow=is_bounded)
    cluster.submit(topology.bounded() if is_bounded else topology).wait_drained(30)
    assert Table.rows == folder()


def test_a_crash_without_checkpoints_gets_a_notice(cluster):
    running = cluster.submit(stateless())
    cluster.advance(5)
    assert not running.errors()
    cluster.kill_worker()
    cluster.advance(5)
    assert any("misses the deletion" in error.error for error in running.errors())


@dataclass
class Document:
    path: str
    content: bytes | None
    op: str


def test_a_model_may_declare_path_and_op():
    documents = StreamBuilder("docs").source(FileSpout("docs/a", format=Raw(), changes=True, of=Document))
    assert list(run_stream(documents)) == [Document("docs/a", b"one", "snapshot")]
    assert read(FileSpout("docs/a", format=Raw(), changes=True, outputs=["path"]))[0] == [("docs/a", "snapshot")]


@pytest.mark.parametrize(
    ("options", "words"),
    [({"format": Parquet()}, "Raw"), ({"outputs": ["a", "b"]}, "one field"), ({"event_time": "at"}, "event_time")],
)
def test_what_cannot_be_mirrored_is_refused(options, words):
    with pytest.raises(UsageError, match=words):
        FileSpout("docs", changes=True, **{"format": Raw(), **options})
