"""The contract of object stores on MinIO. tests/stores/test_clouds.py has the others."""

import pytest

from kit.buckets import BucketContract, serve_bucket
from kit.connectors import reading
from rainband.connectors.files.source.listing import RemoteFiles
from rainband.sources import FileSpout


@pytest.fixture(scope="module")
def store():
    yield from serve_bucket("s3")


class TestContract(BucketContract):
    @pytest.mark.parametrize("folders", ["*", "day*"])
    def test_a_glob_lists_each_matching_folder_once_and_passes_a_forbidden_one(self, store, url, folders):
        store.files.pipe({f"{url}/{folder}/a.txt": b"a" for folder in ("day1", "day2", "day2/archive", "_staging")})
        store.proxy.refuse = lambda request: 403 if "day1" in request else 0
        files = RemoteFiles([f"{url}/{folders}/*.txt"], {})
        assert [f"s3://{entry.path}" for entry in files.matching()] == [f"{url}/day2/a.txt"]
        assert [f"s3://{folder}" for folder in files.unlisted] == [f"{url}/day1"]
        assert len(store.proxy.requests) == 3

    def test_a_named_object_that_is_briefly_denied_is_not_deleted(self, store, url):
        store.files.pipe_file(f"{url}/a.txt", b"a")
        with reading(FileSpout(f"{url}/a.txt", follow=True)) as file:
            store.proxy.refuse = lambda request: 403 if request.startswith("HEAD") else 0
            file.source.partitions()
            assert len(store.proxy.refused) == 1
            store.proxy.refuse = lambda request: 0
            assert file.read() == [("a",)]
