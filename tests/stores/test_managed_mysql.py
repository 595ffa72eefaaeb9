"""`SqlSink` with the settings that providers of MySQL and MariaDB choose."""

import pytest
from servers.mysql import BinlogMariaDb, MySql

from kit.column_stores import task, write
from kit.connectors import serving
from kit.mysql import setting
from rainband import UsageError
from rainband.sinks import SqlSink


@pytest.fixture(scope="module", params=[MySql, BinlogMariaDb])
def server(request):
    for server in serving(request.param):
        server.run("GRANT ALL ON shop.* TO rainband@'127.0.0.1'", "SET GLOBAL sql_mode = 'ANSI,STRICT_ALL_TABLES'")
        yield server


@pytest.mark.parametrize("key", [[], ["id"]])
@pytest.mark.parametrize("demands_key", [0, 1])
def test_a_sink_creates_and_widens_its_table_in_ansi_mode(server, demands_key, key):
    table = f"prices{demands_key}{len(key)}"
    variable = "sql_require_primary_key" if isinstance(server, MySql) else "innodb_force_primary_key"
    with setting(server, variable, demands_key), task(SqlSink(table, url=server.url, key=key)) as sink:
        assert not write(sink, f"{table}-1", "id price", [(1, 7)])
        assert not write(sink, f"{table}-2", "id price note", [(2, 7.5, "new")])
    assert server.run(f"SELECT * FROM {table} ORDER BY id") == [(1, 7, None), (2, 7.5, "new")]


def test_the_advice_for_ssl_mode_gives_a_verified_connection(server):
    def write_row(url):
        with task(SqlSink("secured", url=url)) as sink:
            write(sink, "secured-1", "id", [(1,)])

    with pytest.raises(UsageError, match="replace it with ssl_ca=FILE"):
        write_row(f"{server.url}?ssl-mode=REQUIRED")
    with pytest.raises(Exception, match="CERTIFICATE_VERIFY_FAILED"):
        write_row(f"{server.url.replace('127.0.0.1', 'localhost')}?ssl_ca={server.cert}")
    write_row(f"{server.url}?ssl_ca={server.cert}")
    assert server.run("SELECT * FROM secured") == [(1,)]
