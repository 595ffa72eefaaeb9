"""A mirror from MySQL or MariaDB into a real search index equals its table, whatever happens around it."""

import os

import pytest
from servers.mysql import BinlogMariaDb, MySql
from servers.search import Elasticsearch, OpenSearch

from kit.connectors import serving
from kit.mysql_mirror import check_mirror

pytestmark = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")


@pytest.fixture
def database(request):
    yield from serving(request.param)


@pytest.fixture
def search(request):
    yield from serving(request.param)


@pytest.mark.parametrize(("database", "search"), [(MySql, Elasticsearch), (BinlogMariaDb, OpenSearch)], indirect=True)
def test_the_index_equals_the_table(database, search):
    check_mirror(database, search, rows=8000)
