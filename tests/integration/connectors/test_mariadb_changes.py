"""`MySqlChanges` against a real MariaDB. tests/stores/test_mysql.py runs the same contract against MySQL."""

from contextlib import contextmanager

import pytest
from servers.mysql import BinlogMariaDb

from kit.connectors import serving
from kit.mysql import MySqlChangesContract, position_now, rows_since, spout_of
from kit.mysql_mirror import check_mirror
from kit.search import MockSearch
from rainband import UsageError

pytestmark = pytest.mark.usefixtures("small_ca_bundle")


@pytest.fixture(scope="module")
def server():
    yield from serving(BinlogMariaDb)


class TestMariaDb(MySqlChangesContract):
    def test_a_versioned_table_is_refused(self, server):
        server.run("ALTER TABLE notes ADD SYSTEM VERSIONING")
        with pytest.raises(UsageError, match="system-versioned"):
            position_now(spout_of(server))

    def test_a_two_digit_year_is_the_same_in_the_snapshot_and_the_log(self, server):
        server.run("ALTER TABLE notes ADD made YEAR(2)")
        spout = spout_of(server, outputs=["id", "made"])
        position = position_now(spout)
        server.run("INSERT INTO notes (id, made) VALUES (1, 1999), (2, 2000), (3, 2155), (4, '0000'), (5, NULL)")
        expected = [(1, 1999), (2, 2000), (3, 2155), (4, 0), (5, None)]
        assert [row[:2] for row in rows_since(spout, position)] == expected
        assert [row[:2] for row in rows_since(spout, None)] == expected

    def test_several_replication_domains(self, server):
        with self.following(server) as source:
            for domain in (7, 0, 7):
                server.run(f"SET gtid_domain_id = {domain}", "UPDATE notes SET text = CONCAT(text, '!')")
            assert source.take(2) == [(1, "old!", "update"), (1, "old!!", "update")]
            assert rows_since(spout_of(server), source.reader.position) == [(1, "old!!!", "update")]

    def test_a_mirror_equals_its_table_through_kills_and_deploys(self, server):
        with contextmanager(serving)(MockSearch) as search:
            check_mirror(server, search, rows=3000)
