"""The contract of object stores on Azurite and on a mock of Google Cloud Storage."""

import logging

import pytest

from kit.buckets import BucketContract, serve_bucket
from kit.connectors import reading
from rainband.sources import FileSpout


@pytest.fixture(scope="module", params=["abfs", "gs"])
def store(request):
    yield from serve_bucket(request.param)


class TestContract(BucketContract):
    def test_the_unfinished_line_of_an_append_blob_waits(self, store, url, caplog):
        if store.scheme != "abfs":
            pytest.skip("only Azure has append blobs")

        def append(data):
            with store.files.open(f"{url}/a.txt", "ab") as file:
                file.write(data)

        caplog.set_level(logging.INFO)
        append(b"tea\nja")
        with reading(FileSpout(url, follow=True)) as blob:
            assert [*blob.read(), *blob.read(), *blob.read()] == [("tea",)]
            append(b"m\nrice\n")
            blob.source.partitions()
            assert blob.take(2) == [("jam",), ("rice",)]
        assert "Request URL" not in caplog.text
