"""A primary with one replica, for each store that `kit.failover` demotes.

`REFUSAL` matches the error for a write to the replica. `pause_replica` lets it catch up, and then fall behind.
"""

import shutil
import signal
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import psycopg
import redis
from servers import free_port
from servers.brokers import Redis
from servers.daemon import PASSWORD
from servers.mysql import MySql
from servers.postgres import LogicalPostgres

from kit.connectors import until
from kit.logins import SinkProbe, SpoutProbe, TableProbe
from kit.needs import started
from kit.notes import Note
from rainband.sinks import RedisSink, SqlSink
from rainband.sources import RedisStreamSpout, SqlSpout
from rainband.tables import RedisTable, SqlTable


class Pair(ExitStack):
    """A context manager, which starts and closes the servers."""

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def add(self, make):
        return self.enter_context(closing(started(make)))


class SqlPair(Pair):
    REFUSAL = "read-only"

    def create_table(self, table):
        """Returns a function that inserts rows, and waits until a running replica has them."""
        self.run(self.primary, f"CREATE TABLE {table} (id int PRIMARY KEY, text varchar(100))")

        def insert(rows):
            self.run(self.primary, f"INSERT INTO {table} VALUES {', '.join(map(str, rows))}")
            if not self.is_paused:
                until(self.has_caught_up)

        return insert

    def probes(self, url):
        self.create_table("written")
        polling = SqlSpout("SELECT * FROM polled", url=url, of=Note, growing="id", poll_s=0.2)
        return [
            SpoutProbe(polling, self.create_table("polled")),
            TableProbe(SqlTable("looked_up", key="id", url=url), self.create_table("looked_up")),
            SinkProbe(SqlSink("written", url=url), lambda: self.run(self.primary, "SELECT * FROM written")),
        ]

    def pause_replica(self):
        until(self.has_caught_up)
        self.run(self.replica, self.PAUSE)
        self.is_paused = True

    def resume_replica(self):
        self.run(self.replica, self.RESUME)
        self.is_paused = False


class MySqlPair(SqlPair):
    """The user `app` may write, but is no administrator, who would ignore `read_only`."""

    PAUSE = "STOP REPLICA SQL_THREAD"
    RESUME = "START REPLICA SQL_THREAD"

    def __init__(self, kind):
        super().__init__()
        self.kind = kind

    def start(self):
        self.primary = self.add(lambda: self.kind(1))
        self.replica = self.add(lambda: self.kind(2))
        for server in self.primary, self.replica:
            server.start()
            server.run("SET sql_log_bin = 0", "CREATE USER app@'127.0.0.1'", "GRANT ALL ON shop.* TO app@'127.0.0.1'")
        self._follow()

    def run(self, server, statement):
        return server.run(statement)

    def has_caught_up(self):
        query = "SELECT @@gtid_executed" if self.kind is MySql else "SELECT @@gtid_binlog_pos"
        return self.primary.run(query) == self.replica.run(query)

    def switch_roles(self):
        self.primary.run("SET GLOBAL read_only = 1")
        until(self.has_caught_up)
        self.replica.run("STOP REPLICA", "RESET REPLICA ALL", "SET GLOBAL read_only = 0")
        self.primary, self.replica = self.replica, self.primary
        self._follow()

    def _follow(self):
        where = f"SOURCE_HOST='127.0.0.1', SOURCE_USER='admin', SOURCE_PORT={self.primary.port}"
        if self.kind is MySql:
            self.replica.run(f"CHANGE REPLICATION SOURCE TO {where}, SOURCE_AUTO_POSITION=1")
        else:
            self.replica.run("SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos")
            self.replica.run(f"CHANGE MASTER TO {where.replace('SOURCE', 'MASTER')}, MASTER_USE_GTID=slave_pos")
        self.replica.run("SET GLOBAL read_only = 1", "START REPLICA")
        self.is_paused = False


class PostgresPair(SqlPair):
    """From version 17 on, the standby synchronizes failover slots."""

    PAUSE = "SELECT pg_wal_replay_pause()"
    RESUME = "SELECT pg_wal_replay_resume()"

    def __init__(self, version=""):
        super().__init__()
        self.version = version

    def start(self):
        self.primary = self.add(lambda: LogicalPostgres(self.version))
        self.replica = self.add(lambda: LogicalPostgres(self.version))
        with Path(self.primary.directory, "data/pg_hba.conf").open("a") as rules:
            rules.write("host replication rainband 127.0.0.1/32 trust\n")
        shutil.rmtree(f"{self.replica.directory}/data")
        subprocess.run(["cp", "-Rp", f"{self.primary.directory}/data", self.replica.directory], check=True)
        self.primary.start()
        self._follow()

    def run(self, server, statement):
        with psycopg.connect(server.url, autocommit=True, sslmode="disable") as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def has_caught_up(self):
        ((end,),) = self.run(self.primary, "SELECT pg_current_wal_flush_lsn()")
        return self.run(self.replica, f"SELECT 1 WHERE pg_last_wal_replay_lsn() >= '{end}'")

    def switch_roles(self):
        if self.run(self.primary, "SELECT 1 FROM pg_replication_slots WHERE slot_type = 'logical'"):
            until(self._has_synchronized_slot)
        until(self.has_caught_up)
        self.primary.process.send_signal(signal.SIGINT)  # a clean shutdown, which sends the rest of its log
        self.primary.process.wait()
        self.run(self.replica, "SELECT pg_promote()")
        self.primary, self.replica = self.replica, self.primary
        for slot in Path(self.replica.directory, "data/pg_replslot").iterdir():
            shutil.rmtree(slot)
        self._follow()

    def _has_synchronized_slot(self):
        self.run(self.primary, "SELECT pg_log_standby_snapshot()")
        until(self.has_caught_up)
        self.run(self.replica, "SELECT pg_sync_replication_slots()")
        return self.run(self.replica, "SELECT 1 FROM pg_replication_slots WHERE synced AND NOT temporary")

    def _follow(self):
        self.run(self.primary, "SELECT pg_create_physical_replication_slot('standby', true)")
        Path(self.replica.directory, "data/standby.signal").touch()
        self.replica.options |= {
            "primary_conninfo": self.primary.url,
            "primary_slot_name": "standby",
            "hot_standby_feedback": "on",
        }
        self.replica.start()
        self.is_paused = False


class RedisPair(Pair):
    """The servers replicate over TLS, so that a sentinel names their TLS ports. Each has a `client`."""

    REFUSAL = "read only"

    def start(self):
        self.primary = self.add(Redis)
        self.replica = self.add(Redis)
        self.tls_settings = ["tls-replication yes", "tls-auth-clients no", f"tls-key-file {self.primary.key}"]
        self.tls_settings += [f"tls-cert-file {self.primary.cert}", f"tls-ca-cert-file {self.primary.cert}"]
        settings = [*self.tls_settings, "masteruser rainband", f"masterauth {PASSWORD}", "repl-diskless-sync-delay 0"]
        for server in self.primary, self.replica:
            server.argv += [word for setting in settings for word in f"--{setting}".split()]
            server.start()
            server.client = self.enter_context(redis.Redis.from_url(server.url, decode_responses=True, protocol=2))
            server.client.execute_command("ACL", "SETUSER", "rainband", "allchannels")
        self.resume_replica()

    def probes(self, **address):
        def add(rows):
            for number, text in rows:
                self.primary.client.xadd("in", {"id": number, "text": text})

        def store(rows):
            for number, text in rows:
                self.primary.client.hset(f"notes:{number}", "text", text)
            if not self.is_paused:
                until(self.has_caught_up)

        def written():
            return [(int(fields["id"]), fields["text"]) for _, fields in self.primary.client.xrange("out")]

        return [
            SpoutProbe(RedisStreamSpout("in", of=Note, **address), add),
            TableProbe(RedisTable("notes", **address), store),
            SinkProbe(RedisSink("out", **address), written),
        ]

    def has_caught_up(self):
        end = self.primary.client.info("replication")["master_repl_offset"]
        replica = self.replica.client.info("replication")
        return replica["master_link_status"] == "up" and replica["slave_repl_offset"] >= end

    def pause_replica(self):
        until(self.has_caught_up)
        self.replica.client.replicaof("127.0.0.1", free_port())
        self.is_paused = True

    def resume_replica(self):
        self.replica.client.replicaof("127.0.0.1", self.primary.tls_port)
        self.is_paused = False
        until(self.has_caught_up)

    def switch_roles(self):
        self.primary.client.execute_command("FAILOVER")
        until(lambda: self.replica.client.info("replication")["role"] == "master")
        self.primary, self.replica = self.replica, self.primary
