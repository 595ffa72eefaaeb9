"""A state file on a host is whole or absent, and a worker learns of each write that has failed."""

import pytest

from rainband.checkpoints.storage import HostStateFiles
from rainband.errors import StoreError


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
