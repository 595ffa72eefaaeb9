"""A state file is whole or absent, and a worker learns of each write that has failed."""

import os
import threading

import pytest

from rainband.connectors.files.sink.folders import folder_at
from rainband.errors import StoreError
from rainband.nimbus.store.remote_bundles import RemoteBundles
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.runtime.checkpoints.storage import HostStateFiles, MissingFolder, RemoteStateFiles


def settle(files):
    """Wait for the thread that writes and deletes."""
    files._thread.submit(int).result()


def put(files, name, data):
    files.write(files.root + name, data)
    settle(files)
    return files.written(files.root + name)


@pytest.fixture
def files(tmp_path):
    return HostStateFiles(tmp_path / "state")


def test_a_failed_write_is_reported_and_leaves_the_earlier_file(files, tmp_path):
    assert put(files, "a-1", b"old")
    (tmp_path / "state" / "a-1.part").mkdir()
    with pytest.raises(StoreError, match="cannot write the state file"):
        put(files, "a-1", b"new")
    assert files.read(files.root + "a-1") == b"old"


def test_only_the_unneeded_files_of_this_worker_are_deleted_also_in_a_moved_directory(files, tmp_path):
    for name in "a-1", "a-2", "b-1":
        put(files, name, name.encode())
    moved = HostStateFiles((tmp_path / "state").rename(tmp_path / "moved"))
    moved.keep_only(moved.root + "a-", frozenset([files.root + "a-2"]))
    settle(moved)
    assert [moved.read(files.root + name) for name in ("a-2", "b-1")] == [b"a-2", b"b-1"]
    with pytest.raises(StoreError, match=r"the state file .*a-1"):
        moved.read(files.root + "a-1")


@pytest.mark.parametrize("can_link", [True, False])
def test_an_adopted_file_outlives_its_source(files, tmp_path, can_link):
    source = tmp_path / "source"
    source.write_bytes(b"rows")
    assert files.adopt(files.root + "a-1", source.read_bytes, source if can_link else tmp_path / "gone") == 4
    assert source.stat().st_nlink == 1 + can_link
    source.unlink()
    assert files.read(files.root + "a-1") == b"rows"


def test_a_file_that_cannot_be_stored_is_not_taken_for_adopted(files, tmp_path):
    (tmp_path / "state").write_text("not a directory")
    with pytest.raises(StoreError, match="cannot write the state file"):
        files.adopt(files.root + "a-1", lambda: b"rows", tmp_path / "gone")


@pytest.mark.parametrize("scheme", ["", "file://", "local://"])
@pytest.mark.parametrize("kind", ["state", "bundle", "savepoint", "sink"])
def test_a_file_in_a_shared_folder_is_synced_with_all_new_folders(tmp_path, monkeypatch, scheme, kind):
    pytest.importorskip("fsspec")
    (source := tmp_path / "source").write_bytes(b"rows")
    url, synced = f"{scheme}{tmp_path}/new/shared", []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
    if kind == "state":
        assert put(RemoteStateFiles(url, "shop-1"), "a-1", b"rows")
    elif kind == "bundle":
        RemoteBundles(url).put("0" * 64, b"rows")
    elif kind == "savepoint":
        SavepointFolder(url, "shop").put(source, 1.0)
    else:
        with folder_at(url).writing("rows") as output:
            output.write(b"rows")
    created = [path for path in tmp_path.rglob("*") if path != source]
    (file,) = [path for path in created if path.is_file()]
    assert set(synced) == {path.stat().st_ino for path in (tmp_path, *created)}
    assert synced[-2:] == [file.stat().st_ino, file.parent.stat().st_ino]


def test_late_cleaning_delays_no_write_and_deletes_only_what_was_obsolete(tmp_path):
    pytest.importorskip("fsspec")
    (folder := tmp_path / "shop-1").mkdir()
    for name in "a-0-1", "a-0-2", "a-0-3.part", "b-0-1":
        (folder / name).touch()
    files, may_clean = RemoteStateFiles(str(tmp_path), "shop-1"), threading.Event()
    assert put(files, "a-1-3", b"")
    files._cleaner.submit(int).result()
    files._cleaner.submit(may_clean.wait, 60)
    assert put(files, "a-1-4", b"")
    files.keep_only(files.root + "a-", frozenset([files.root + "a-0-2", files.root + "a-1-4"]))
    assert put(files, "a-1-5", b"")
    may_clean.set()
    files._cleaner.shutdown()
    assert sorted(os.listdir(folder)) == ["a-0-2", "a-1-4", "a-1-5", "b-0-1"]


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_missing_shared_folder_is_neither_damaged_nor_created_again(tmp_path, is_restarted):
    pytest.importorskip("fsspec")
    files = RemoteStateFiles(f"{tmp_path}/mount", "shop-1")
    assert put(files, "a-1", b"rows")
    (tmp_path / "mount").rename(tmp_path / "share")
    if is_restarted:
        files = RemoteStateFiles(f"{tmp_path}/mount", "shop-1", creates_folder=False)
    for use in lambda: files.read(files.root + "a-1"), lambda: put(files, "a-2", b""), files.list_files().result:
        with pytest.raises(MissingFolder, match="mount it, or recreate it"):
            use()
    assert os.listdir(tmp_path) == ["share"]
    (tmp_path / "share").rename(tmp_path / "mount")
    assert files.read(files.root + "a-1") == b"rows"
    with pytest.raises(DamagedFile):
        files.read(files.root + "a-2")
    assert put(files, "a-2", b"")


def test_a_local_folder_is_listed_as_empty_and_created_again(files, tmp_path):
    assert put(files, "a-1", b"")
    (tmp_path / "state").rename(tmp_path / "gone")
    assert not files.list_files().result().names
    assert put(files, "a-2", b"")


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_deletion_without_effect_is_listed_and_retried(files, tmp_path, monkeypatch, is_shared):
    if is_shared:
        pytest.importorskip("fsspec")
        files = RemoteStateFiles(str(tmp_path), "shop-1")
    assert put(files, "a-1", b"")
    with monkeypatch.context() as patches:
        patches.setattr(os, "remove", lambda path: None)
        patches.setattr(os, "unlink", lambda path: None)
        files.keep_only(files.root, frozenset())
        assert files.list_files().result() == ({"a-1"}, {"a-1"})
    files.keep_only(files.root, frozenset())
    assert files.list_files().result() == (set(), set())
