"""Records the binlogs in this folder from real servers. Run it with `examples` and `tests` on the PYTHONPATH."""

import json
from base64 import b64encode
from contextlib import closing
from pathlib import Path

from servers.mysql import BinlogMariaDb, MySql

from kit import mysql_types
from rainband.connectors.addresses import Server
from rainband.connectors.database.mysql_connection import MySqlAddress
from rainband.connectors.mysql.source.servers import log_server
from rainband.connectors.mysql.source.stream import EventStream


def record(server, types, special_statements):
    columns = ", ".join([f"`{kind}` {kind}" for kind in types])
    server.run(f"CREATE TABLE every (id INT PRIMARY KEY, {columns})", "CREATE TABLE t (id INT PRIMARY KEY, a TEXT)")
    address = MySqlAddress("record", server.url, "", None)
    with closing(address.connect(Server(address, server.url))) as session:
        binlog = log_server(session)
        start = str(binlog.gtids(None))
        charsets = binlog.charsets()
        rows = [f"({n}, {', '.join([sql for sql, _ in row])})" for n, row in enumerate(mysql_types.small_rows(types))]
        server.run("SET sql_mode = '', time_zone = '+02:00'", f"INSERT INTO every VALUES {', '.join(rows)}")
        server.run("INSERT INTO t VALUES (1, 'a')", "UPDATE t SET a = 'b'", "UPDATE t SET id = 2", "DELETE FROM t")
        server.run("ALTER TABLE t ADD b INT COMMENT 'é'", "TRUNCATE t", *special_statements)
        stream = EventStream(session, binlog, start, follows=False)
        events = []
        while not stream.has_ended:
            stream.wait()
            events += [b64encode(event).decode() for event in iter(stream.receive, None)]
    return {"charsets": " ".join([f"{number}={name}" for number, name in charsets.items()]), "events": events}


LONG_ROW = "INSERT INTO t (id, a) VALUES (3, REPEAT('x', 999))"
TAGGED = "SET gtid_next = 'AUTOMATIC:nightly', binlog_transaction_compression = ON"
SERVERS = {
    "mysql": (MySql, mysql_types.MYSQL | mysql_types.VECTORS, [TAGGED, LONG_ROW]),
    "mariadb": (BinlogMariaDb, mysql_types.MARIADB, ["SET GLOBAL log_bin_compress = ON", LONG_ROW]),
}

if __name__ == "__main__":
    for name, (kind, types, statements) in SERVERS.items():
        with closing(kind()) as server:
            server.start()
            recording = record(server, types, statements)
        Path(__file__).with_name(f"{name}.json").write_text(json.dumps(recording, indent=0) + "\n")
