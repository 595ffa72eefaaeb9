"""The contract in `kit.logins`, for the connectors of servers that no other file starts with a login."""

from contextlib import closing

import psycopg
import redis
from servers.brokers import Redis
from servers.postgres import LogicalPostgres

from kit.logins import SECRET, Login, SinkProbe, SpoutProbe, TableProbe, check_login
from kit.needs import started
from kit.notes import Note
from rainband.sinks import RedisSink, SqlSink
from rainband.sources import PostgresChanges, RedisStreamSpout, SqlSpout
from rainband.tables import RedisTable, SqlTable


def test_postgres():
    with closing(started(LogicalPostgres)) as server:
        server.start()
        with psycopg.connect(server.url, autocommit=True) as database:

            def inserter(table):
                return lambda rows: database.cursor().executemany(f"INSERT INTO {table} VALUES (%s, %s)", rows)

            database.execute("CREATE ROLE app LOGIN SUPERUSER")
            for table in "polled", "captured", "looked_up", "written":
                database.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, text text)")
            sessions = "FROM pg_stat_activity WHERE usename = 'app'"
            login = Login(
                secret_for=lambda password: f"postgresql://app:{password}@127.0.0.1:{server.port}/postgres",
                set_password=lambda password: database.execute(f"ALTER ROLE app PASSWORD '{password}'"),
                cut=lambda: database.execute(f"SELECT pg_terminate_backend(pid, 10000) {sessions}"),
            )
            polling = SqlSpout("SELECT * FROM polled", secret=SECRET, of=Note, growing="id", poll_s=0.1)
            check_login(
                login,
                SpoutProbe(polling, inserter("polled")),
                SpoutProbe(PostgresChanges("captured", secret=SECRET, of=Note), inserter("captured")),
                TableProbe(SqlTable("looked_up", key="id", secret=SECRET), inserter("looked_up")),
                SinkProbe(SqlSink("written", secret=SECRET), lambda: list(database.execute("TABLE written"))),
            )


def test_redis():
    with closing(started(Redis)) as server:
        server.start()
        with redis.Redis.from_url(server.url, decode_responses=True, protocol=2) as client:

            def add(rows):
                for number, text in rows:
                    client.xadd("in", {"id": number, "text": text})

            def store(rows):
                for number, text in rows:
                    client.hset(f"notes:{number}", "text", text)

            def written():
                return [(int(fields["id"]), fields["text"]) for _, fields in client.xrange("out")]

            rights = ["on", "~*", "+@all", "resetpass"]
            login = Login(
                secret_for=lambda password: f"redis://app:{password}@127.0.0.1:{server.port}",
                set_password=lambda password: client.execute_command("ACL", "SETUSER", "app", *rights, f">{password}"),
                cut=lambda: client.client_kill_filter(user="app"),
            )
            check_login(
                login,
                SpoutProbe(RedisStreamSpout("in", secret=SECRET, of=Note), add),
                TableProbe(RedisTable("notes", secret=SECRET), store),
                SinkProbe(RedisSink("out", secret=SECRET), written),
            )
