"""The page of the guide whose server needs the libraries of tests/stores works as printed."""

import os

import pytest
from servers.clickhouse import ClickHouse

from kit.connectors import serving
from kit.server_pages import follow, statement_of

pytest.importorskip("clickhouse_connect")

pytestmark = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")


@pytest.fixture
def server():
    yield from serving(ClickHouse)


def test_clickhouse(server, tmp_path):
    server.client.command(statement_of("clickhouse", "clickhouse"))
    follow("clickhouse", tmp_path, "clickhouse://localhost/shop", server.url)
