"""A failed request to a remote store is not an empty folder, a deleted file or damaged bytes."""

import glob
import gzip
import io
import os
import threading
import zipfile
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from zlib import crc32

import fastavro
import fsspec
import pyarrow.parquet
import pytest
from fsspec.spec import AbstractBufferedFile

from kit.connectors import reading
from kit.reading import keeping, kept, read
from rainband import EventTime, LocalCluster, UsageError
from rainband.connectors.files.source.listing import Entry, LocalFiles, RemoteFiles
from rainband.connectors.files.source.moving import moved_files
from rainband.connectors.files.source.tracking import Position, Tracker
from rainband.core.storage import filesystems
from rainband.errors import StoreError
from rainband.formats import Raw
from rainband.nimbus.store.remote_bundles import RemoteBundles
from rainband.runtime.checkpoints.storage import RemoteStateFiles
from rainband.sources import FileSpout


class Store(fsspec.AbstractFileSystem):
    protocol = "flaky"

    def ls(self, path, detail=True, **options):
        path = self._strip_protocol(path)
        self.listed.append(path)
        if path in self.forbidden:
            raise PermissionError("Access Denied")
        depth = path.count("/") + 2 if path else 1
        names = {"/".join(name.split("/")[:depth]) for name in self.objects if name.startswith(f"{path}/") or not path}
        if not names:
            raise FileNotFoundError(path)
        return list(map(self.describe, sorted(names)))

    def describe(self, name):
        data = self.objects.get(name, b"")
        return {"name": name, "type": "file" if data else "directory", "size": len(data), "ETag": crc32(data)}

    def _open(self, path, **options):
        return Download(self, path, cache_type="none")


class Download(AbstractBufferedFile):
    def _fetch_range(self, start, end):
        self.fs.downloads.append(self.path)
        if error := self.fs.errors.pop(len(self.fs.downloads), None):
            raise error
        return self.fs.objects[self.path][start:end]


@pytest.fixture
def store():
    fsspec.register_implementation("flaky", Store, clobber=True)
    Store.objects = {f"in/{name}/1.txt": f"{name}\n".encode() for name in "abc"}
    Store.forbidden = set()
    Store.listed = []
    Store.downloads = []
    Store.errors = {}  # by the number of the download
    return Store


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def letters(running):
    return "".join(sorted(row[0] for row in kept(running)))


@pytest.mark.slow
@pytest.mark.parametrize(("pattern", "kills"), [("in", False), ("in/*/*.txt", True), ("in/**/*.txt", False)])
def test_a_forbidden_folder_keeps_its_files_and_the_others_are_read(store, cluster, pattern, kills):
    running = cluster.submit(keeping(FileSpout(f"flaky://{pattern}", follow=True), tasks=2))
    cluster.advance(2)
    store.forbidden.add("in/b")
    store.objects |= {"in/a/2.txt": b"d\n", "in/b/2.txt": b"e\n"}
    if kills:
        cluster.kill_worker()
    cluster.advance(15)
    assert letters(running) == "abcd"
    assert "cannot list in/b: Access Denied" in str(running.statistics().health)
    store.forbidden.clear()
    cluster.advance(10)
    assert letters(running) == "abcde"


@pytest.mark.slow
def test_a_bounded_spout_ends_only_with_every_folder(store, cluster):
    store.forbidden.add("in/b")
    running = cluster.submit(keeping(FileSpout("flaky://in/*/*.txt")))
    with pytest.raises(Exception, match="in/b"):
        running.wait_drained(8)
    assert letters(running) == "ac"
    store.forbidden.clear()
    running.wait_drained(20)
    assert letters(running) == "abc"


@pytest.mark.slow
def test_a_bounded_spout_with_event_time_keeps_its_order(store, cluster):
    store.objects = {"in/a/1.csv": b"name,at\na,5000\n", "in/b/1.csv": b"name,at\nb,1000\n"}
    store.forbidden.add("in/b")
    running = cluster.submit(keeping(FileSpout("flaky://in", event_time=EventTime("at", unit="s"))))
    cluster.advance(3)
    store.forbidden.clear()
    running.wait_drained(20)
    assert [name for name, _ in kept(running)] == ["b", "a"]


@pytest.mark.slow
def test_a_spout_waits_for_its_first_file_beside_a_forbidden_folder(store, cluster):
    store.forbidden.add("in/b")
    with pytest.raises(PermissionError, match="in/b"):
        FileSpout("flaky://in/*/2.txt")
    running = cluster.submit(keeping(FileSpout("flaky://in/*/2.txt", follow=True)))
    store.objects["in/a/2.txt"] = b"d\n"
    cluster.advance(7)
    assert letters(running) == "d"


def test_a_new_path_waits_for_a_folder_that_may_have_the_old_files(store):
    store.forbidden.add("in/b")
    positions = {"old/b/1.txt": Position(offset=2, head_size=2, head_check=crc32(b"b\n"))}
    find = partial(moved_files, positions, RemoteFiles(["flaky://in"], {}), lambda entry: store.objects[entry.path])
    with pytest.raises(OSError, match=r"cannot list in/b.*or exclude it"):
        find()
    store.forbidden.clear()
    assert find() == {"old/b/1.txt": "in/b/1.txt"}


def write_files(folder, objects):
    for name, data in objects.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)


@pytest.mark.slow
@pytest.mark.parametrize("pattern", ["in/*/*.txt", "**/*.txt"])
def test_a_local_glob_names_an_unreadable_folder_and_keeps_its_files(store, cluster, tmp_path, monkeypatch, pattern):
    def refuse_b(path, scandir=os.scandir):
        if os.path.normpath(str(path)).endswith("in/b"):
            raise PermissionError(13, "Permission denied")
        return scandir(path)

    write_files(tmp_path, store.objects)
    running = cluster.submit(keeping(FileSpout(tmp_path / pattern, follow=True)))
    cluster.advance(3)
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", refuse_b)
        cluster.advance(3)
        assert "in/b: Permission denied" in str(running.errors())
        cluster.kill_worker()
        cluster.advance(5)
    write_files(tmp_path, {"in/b/2.txt": b"d\n"})
    cluster.advance(5)
    assert letters(running) == "abcd"


@pytest.mark.parametrize("pattern", ["**/*.txt", "*/**/1.txt", "in//?/../*.txt", "*/.*/*", "*/*/old/*", "in/0.txt/*"])
def test_a_local_glob_finds_what_python_finds(store, tmp_path, pattern):
    write_files(tmp_path, store.objects | dict.fromkeys(["0.txt", "in/0.txt", "in/[x]/old/1.txt", "in/.a/1.txt"], b"x"))
    files = LocalFiles([pattern], str(tmp_path))
    assert files.by_path().keys() == set(map(os.path.normpath, glob.glob(pattern, root_dir=tmp_path, recursive=True)))
    assert not files.skipped


def test_changes_wait_for_a_forbidden_folder(store):
    spout = FileSpout("flaky://in", format=Raw(), changes=True)
    with reading(spout) as first:
        assert len(first.read()) == 3
    store.forbidden.add("in/a")
    del store.objects["in/c/1.txt"]
    with reading(spout, first.reader.position) as second:
        assert second.read() == [(None, "in/c/1.txt", "delete")]
        assert "in/a" in second.reader.outage_reason
        assert not second.reader.ended


@pytest.mark.parametrize("pattern", ["in/*", "in/*/*", "i?/[ab]/*.txt", "**/1.txt", "in/**", "*/a/**/*.txt", "no/*"])
def test_a_glob_finds_what_fsspec_finds_with_no_more_listings(store, pattern):
    store.objects |= {"in/0.txt": b"x", "in/a/old/1.txt": b"x"}
    expected = store.objects.keys() & Store().glob(pattern)
    listings = len(store.listed)
    assert RemoteFiles([f"flaky://{pattern}"], {}).by_path().keys() == expected
    assert len(store.listed) <= 2 * listings


def test_folders_that_cannot_match_are_not_listed(store):
    store.objects |= {"in/_staging/1.txt": b"x", "in/a/old/1.txt": b"x"}
    RemoteFiles(["flaky://in/[!c]*/*.txt"], {}).by_path()
    assert store.listed == ["in", "in/a", "in/b"]


def encode_row(suffix):
    file = io.BytesIO()
    if suffix == "parquet":
        pyarrow.parquet.write_table(pyarrow.table({"n": [7]}), file)
    elif suffix == "avro":
        fastavro.writer(file, {"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}, [{"n": 7}])
    elif suffix == "jsonl.zip":
        with zipfile.ZipFile(file, "w") as archive:
            archive.writestr("a", '{"n": 7}\n')
    elif suffix == "jsonl.zst":
        file.write(pyarrow.compress(b'{"n": 7}\n', "zstd"))
    else:
        file.write(gzip.compress(b'{"n": 7}\n'))
    return file.getvalue()


@pytest.mark.parametrize("suffix", ["parquet", "avro", "jsonl.zip", "jsonl.zst", "jsonl.gz"])
@pytest.mark.parametrize("kind", [OSError, ValueError, PermissionError])
def test_no_failed_download_is_damage(store, suffix, kind):
    store.objects = {f"in/1.{suffix}": encode_row(suffix)}
    spout = FileSpout("flaky://in", outputs=["n"])

    def read_all():
        store.downloads.clear()
        with reading(spout) as file:
            return [*file.read(), *file.read()]

    assert read_all() == [(7,)]
    for number in range(len(store.downloads)):
        store.errors[number + 1] = kind("refused")
        with pytest.raises(OSError, match="refused"):
            read_all()


@pytest.mark.parametrize("suffix", ["parquet", "avro"])
@pytest.mark.parametrize("mtime", [0, 2])  # where Avro has the size of its header
def test_a_gzipped_table_gets_a_clear_error(store, suffix, mtime):
    store.objects = {f"in/1.{suffix}": gzip.compress(encode_row(suffix), mtime=mtime)}
    with pytest.raises(UsageError, match="is gzipped"):
        FileSpout("flaky://in")
    _, [(_, reason)] = read(FileSpout("flaky://in", outputs=["n"]))
    assert "is gzipped" in reason


def test_a_file_that_was_briefly_missing_is_read(store, cluster):
    store.errors[1] = FileNotFoundError()
    running = cluster.submit(keeping(FileSpout("flaky://in", follow=True)))
    cluster.advance(7)
    assert letters(running) == "abc"


def test_a_restart_downloads_only_what_has_changed(store, cluster):
    running = cluster.submit(keeping(FileSpout("flaky://in", follow=True)))
    cluster.advance(2)
    cluster.kill_worker()
    store.downloads.clear()
    store.objects["in/b/1.txt"] = b"d\n"
    cluster.advance(10)
    assert letters(running) == "abcd"
    assert set(store.downloads) == {"in/b/1.txt"}


def test_a_position_without_a_version_continues_and_gets_one():
    entry = Entry("a.txt", 2, version="['etag']")
    tracker = Tracker(lambda entry: b"a\n", rotated=False)
    tracker.add("a.txt", Position(offset=2, head_size=2, head_check=crc32(b"a\n"), read_size=2))
    tracker.update([entry], [])
    (file,) = tracker.files.values()
    assert file.position.offset == 2
    assert file.position.has_version_of(entry)


def test_bundles_and_state_report_a_failed_listing(store):
    store.forbidden |= {"in", "in/a"}
    for call in RemoteBundles("flaky://in/a").digests, RemoteStateFiles("flaky://in", "a").delete_all:
        with pytest.raises(StoreError, match="Access Denied"):
            call()


@pytest.mark.parametrize(("scheme", "extra"), [("abfss", "azure"), ("gs", "gcs"), ("s3", "s3")])
def test_a_missing_driver_names_its_extra(monkeypatch, scheme, extra):
    monkeypatch.setattr(filesystems, "find_spec", lambda name: None)
    monkeypatch.setattr(fsspec.core, "url_to_fs", lambda *_, **__: __import__("absent_driver"))
    with pytest.raises(UsageError, match=f"the extra '{extra}'"):
        FileSpout(f"{scheme}://lake/in")


def test_a_container_is_added_to_what_earlier_plans_say():
    spout = FileSpout("abfss://raw@shop/in", outputs=["n"], check=False)
    expected = {"system": "files", "path": ["abfss://shop/in"], "container": ["raw"], "assignment": "spread"}
    assert spout.reads_from() == expected


@pytest.mark.slow
@pytest.mark.parametrize("pattern", ["in/a.txt", "*/*.txt"])
def test_only_a_404_deletes_a_file_on_a_web_server(tmp_path, pattern):
    pytest.importorskip("aiohttp")
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a.txt").write_text("a")
    status = 0

    class Handler(SimpleHTTPRequestHandler):
        def send_head(self):
            return self.send_error(status) if status else super().send_head()

    with HTTPServer(("127.0.0.1", 0), partial(Handler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        files = RemoteFiles([f"http://127.0.0.1:{server.server_port}/{pattern}"], {})
        assert len(files.matching()) == 1
        status = 503
        with pytest.raises(OSError, match="503"):
            files.matching()
        with pytest.raises(UsageError, match="503"):
            FileSpout(files.patterns)
        status = 404
        assert files.matching() == []
        server.shutdown()
