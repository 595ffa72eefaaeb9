"""The contract of table sinks, in the stores that start quickly. The files of the other stores run it too."""

import pytest
from servers.brokers import Redis

from kit.connectors import serving
from kit.lakes import Delta, Iceberg
from kit.table_sinks import InLake, InRedis, Sqlite, TableSinkContract


@pytest.fixture(scope="module")
def redis():
    yield from serving(Redis)


class TestContract(TableSinkContract):
    @pytest.fixture(params=["sqlite", "redis", "iceberg", "delta"])
    def store(self, request, tmp_path):
        if request.param == "sqlite":
            return Sqlite(tmp_path)
        if request.param == "redis":
            return InRedis(request.getfixturevalue("redis"))
        return InLake(Iceberg(tmp_path) if request.param == "iceberg" else Delta(tmp_path))
