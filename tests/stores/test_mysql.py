"""`MySqlChanges` against real MySQL servers, with the contract that MariaDB passes in tests/integration."""

import os
from functools import partial

import pytest
from servers.mysql import MySql

from kit.connectors import serving
from kit.mysql import (
    MySqlChangesContract,
    catch_up,
    check_snapshots_under_load,
    insert,
    rows_since,
    setting,
    spout_of,
)
from rainband import UsageError
from rainband.connectors.mysql.source.log import Log

pytestmark = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")


@pytest.fixture(scope="module", params=["8.4", "9.6"])
def server(request):
    yield from serving(partial(MySql, version=request.param))


class TestMySql(MySqlChangesContract):
    def test_snapshots_while_the_log_is_ahead_of_the_tables(self, server, monkeypatch):
        with setting(server, "binlog_group_commit_sync_delay", 3000):
            check_snapshots_under_load(server, monkeypatch, snapshots=5)

    def test_that_check_needs_the_wait_for_the_tables(self, server, monkeypatch):
        monkeypatch.setattr(Log, "is_visible", lambda log: True)
        with setting(server, "binlog_group_commit_sync_delay", 3000), pytest.raises(AssertionError, match="not fit"):
            check_snapshots_under_load(server, monkeypatch, snapshots=100)

    def test_partial_json_stops_the_reader(self, server):
        column = "ALTER TABLE notes ADD j JSON DEFAULT (JSON_OBJECT('k', 1, 'pad', REPEAT('x', 99)))"
        with self.following(server, column) as source:
            server.run("SET binlog_row_value_options = PARTIAL_JSON", "UPDATE notes SET j = JSON_SET(j, '$.k', 2)")
            with pytest.raises(UsageError, match="binlog_row_value_options must be empty"):
                catch_up(source)

    def test_tagged_gtids(self, server):
        with self.following(server, metadata=["gtid"]) as source:
            server.run("SET gtid_next = 'AUTOMATIC:nightly'", "INSERT INTO notes VALUES (2, 'b')")
            ((uuid,),) = server.run("SELECT @@server_uuid")
            assert catch_up(source) == [(2, "b", "insert", f"{uuid}:nightly:1")]
            position = source.reader.position
        insert(server, [(3, "c")])
        assert rows_since(spout_of(server), position) == [(3, "c", "insert")]
        assert len(rows_since(spout_of(server), None)) == 3
