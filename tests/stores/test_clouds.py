"""The contract of object stores on Azurite and on a mock of Google Cloud Storage."""

import pytest

from kit.buckets import BucketContract, serve_bucket


@pytest.fixture(scope="module", params=["abfs", "gs"])
def store(request):
    yield from serve_bucket(request.param)


class TestContract(BucketContract):
    pass
