"""What differs on PostgreSQL 18, behind PgBouncer, and in a switchover."""

import shutil
import signal
import socket
import subprocess
import threading
from contextlib import ExitStack, closing
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from random import Random

import psycopg
import pytest
from servers import free_port
from servers.postgres import LogicalPostgres

from kit.connectors import piped, read_bounded, reading, serving, until
from kit.needs import started
from kit.pgbouncer import PgBouncer
from kit.sinks import writing
from rainband import LocalCluster, UsageError
from rainband.connectors import addresses
from rainband.connectors.postgres import catalog, reader
from rainband.sinks import SqlSink
from rainband.sources import PostgresChanges, SqlSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.tables import SqlTable

STORED = "size int GENERATED ALWAYS AS (length(note)) STORED"
VIRTUAL = "size int GENERATED ALWAYS AS (length(note)) VIRTUAL"
OWN_PUBLICATION = "slot"  # the spout names it like its slot


class Server(LogicalPostgres):
    def __init__(self):
        super().__init__("18")
        with Path(self.directory, "data", "pg_hba.conf").open("a") as rules:
            rules.write("host replication rainband 127.0.0.1/32 trust\nhost all rainband ::1/128 trust\n")


def run(server, *statements):
    with psycopg.connect(server.url, autocommit=True) as connection:
        for statement in statements:
            cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None


@pytest.fixture(scope="module")
def server():
    yield from serving(Server)


@pytest.fixture
def db(server, monkeypatch):
    monkeypatch.setattr(catalog, "SLOT_LOOKS", 1000)
    until(lambda: not run(server, "SELECT 1 FROM pg_replication_slots WHERE active"))
    run(server, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots", "ALTER ROLE rainband RESET ALL")
    run(server, f"DROP PUBLICATION IF EXISTS team, {OWN_PUBLICATION}; DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    run(server, "CREATE TABLE t (id int PRIMARY KEY, note text); ALTER TABLE t REPLICA IDENTITY FULL")
    return server


def changes_of(server, **options):
    return PostgresChanges("t", url=server.url, outputs=["id", "note"], slot=OWN_PUBLICATION, **options)


def check_tables(changes):
    changes.reader.check_at = 0
    changes.reader.lag()


# Generated columns


@pytest.mark.parametrize("column", [STORED, VIRTUAL])
def test_a_table_whose_updates_would_be_blocked_is_not_published(db, column):
    run(db, f"ALTER TABLE t ADD {column}", "INSERT INTO t VALUES (1, 'a')")
    with (
        pytest.raises(UsageError, match=r"column size.*ALTER TABLE t REPLICA IDENTITY DEFAULT"),
        reading(changes_of(db)),
    ):
        pass
    assert run(db, "SELECT slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication") == []
    run(db, "ALTER TABLE t REPLICA IDENTITY DEFAULT")
    with reading(changes_of(db)) as changes:
        run(db, "UPDATE t SET note = 'b'")
        assert changes.take(2) == [(1, "a", "snapshot"), (1, "b", "update")]


@pytest.mark.parametrize("identity", ["FULL", "USING INDEX wide"])
def test_a_partition_whose_updates_would_be_blocked_is_not_published(db, identity):
    run(db, "DROP TABLE t", f"CREATE TABLE t (id int PRIMARY KEY, note text, {STORED} NOT NULL) PARTITION BY LIST (id)")
    run(db, "CREATE TABLE t0 PARTITION OF t DEFAULT; CREATE UNIQUE INDEX wide ON t0 (id, size)")
    run(db, f"ALTER TABLE t0 REPLICA IDENTITY {identity}")
    with pytest.raises(UsageError, match="likewise for each partition"), reading(changes_of(db)):
        pass
    run(db, "UPDATE t SET note = 'b'")


def test_a_publication_that_sends_stored_columns_blocks_nothing(db):
    run(db, f"ALTER TABLE t ADD {STORED}", "CREATE PUBLICATION team WITH (publish_generated_columns = stored)")
    with reading(changes_of(db, publication="team")) as changes:
        run(db, "INSERT INTO t VALUES (1, 'a')", "UPDATE t SET note = 'b'")
        assert changes.take(2) == [(1, "a", "insert"), (1, "b", "update")]


def test_a_published_table_that_only_gets_inserts_is_still_read(db):
    run(db, f"ALTER TABLE t ADD {STORED}", f"CREATE PUBLICATION {OWN_PUBLICATION} FOR TABLE t")
    position = None
    for number in 1, 2:
        with reading(changes_of(db), position) as changes:
            run(db, f"INSERT INTO t VALUES ({number}, 'a')")
            assert changes.take(1) == [(number, "a", "insert")]
            check_tables(changes)
        position = changes.reader.position
        assert not changes.errors


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_table_that_gains_a_blocking_column_is_unpublished_before_its_first_update(db, is_stopped):
    with ExitStack() as stack:
        changes = stack.enter_context(reading(changes_of(db, snapshot=False)))
        run(db, f"ALTER TABLE t ADD {VIRTUAL}")
        if is_stopped:
            stack.close()
            with pytest.raises(UsageError, match="no longer published"):
                stack.enter_context(reading(changes_of(db, snapshot=False), changes.reader.position))
        else:
            with pytest.raises(UsageError, match="no longer published"):
                check_tables(changes)
            assert "has the generated column size" in str(changes.errors[0])
    run(db, "UPDATE t SET note = 'b'")


def test_a_blocking_column_in_the_users_publication_is_reported_once(db):
    with reading(changes_of(db, publication="team", snapshot=False)) as changes:
        run(db, f"ALTER TABLE t ADD {VIRTUAL}")
        check_tables(changes)
        check_tables(changes)
    assert ["now rejects updates and deletes in t" in str(error) for error in changes.errors] == [True]


def test_changes_without_a_publication_are_a_gap(db):
    run(db, "CREATE PUBLICATION team FOR ALL TABLES", "ALTER ROLE rainband SET client_min_messages = error")
    with reading(spout := changes_of(db, publication="team", snapshot=False)) as first:
        pass
    run(db, "DROP PUBLICATION team", "INSERT INTO t VALUES (1)")
    run(db, "CREATE PUBLICATION team FOR ALL TABLES", "INSERT INTO t VALUES (2)")
    with reading(spout, first.reader.position) as second:
        assert second.take(1) == [(2, None, "insert")]
    assert second.count("gaps") == 1


# PgBouncer


@pytest.fixture
def pooler(db):
    """It checks afterwards that both shared sessions still have the application's settings."""
    settings = {"statement_timeout": "30s", "DateStyle": "German, DMY", "IntervalStyle": "iso_8601"}
    settings |= {"TimeZone": "Asia/Tokyo", "row_security": "on", "extra_float_digits": "0"}
    run(db, *[f"ALTER ROLE rainband SET {name} = '{value}'" for name, value in settings.items()])
    with closing(started(lambda: PgBouncer(db))) as made:
        made.start()
        yield made
        for _ in range(4):
            assert {name: run(made, f"SHOW {name}")[0][0] for name in settings} == settings


def test_a_pooler_without_replication_is_refused(pooler):
    with pytest.raises(UsageError, match=r"behind a pooler.*Connect directly"), reading(changes_of(pooler)):
        pass


def test_a_bounded_run_works_behind_a_pooler(db, pooler):
    run(db, "ALTER TABLE t ADD day date, ADD at timestamptz, ADD took interval")
    run(db, "INSERT INTO t VALUES (1, 'ü', '2026-03-04', '2026-03-04 10:00Z', '1 hour')")
    spout = PostgresChanges("t", url=pooler.url, outputs=["note", "day", "at", "took"])
    row = ("ü", date(2026, 3, 4), datetime(2026, 3, 4, 10, tzinfo=UTC), timedelta(hours=1), "snapshot")
    assert list(map(tuple, read_bounded(spout))) == [row]


def test_changes_are_read_through_a_pooler_that_passes_replication_on(db, pooler, monkeypatch):
    direct = addresses.Server(addresses.Address("the test", addresses.POSTGRES, db.url, secret=""), db.url)

    def connect(server, **options):  # as PgBouncer does from version 1.23 on
        return catalog.connect(direct if "replication" in options else server, **options)

    monkeypatch.setattr(reader, "connect", connect)
    run(db, "ALTER TABLE t ADD at timestamptz DEFAULT '2026-03-04 10:00Z'", "INSERT INTO t VALUES (1)")
    with reading(PostgresChanges("t", url=pooler.url, outputs=["at"], slot=OWN_PUBLICATION)) as changes:
        run(db, "INSERT INTO t VALUES (2)")
        at = datetime(2026, 3, 4, 10, tzinfo=UTC)
        assert changes.take(2) == [(at, "snapshot"), (at, "insert")]


# Several hosts


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.fixture
def pair():
    """A primary, and a standby that synchronizes its slots. Both also listen on ::1, if this machine has it."""
    with closing(started(Server)) as primary, closing(Server()) as standby:
        for each in primary, standby:
            each.options["listen_addresses"] = "127.0.0.1,::1"
        primary.options["synchronized_standby_slots"] = "standby"
        primary.start()
        run(primary, "CREATE TABLE t (id int PRIMARY KEY, note text); CREATE TABLE copy (LIKE t INCLUDING ALL)")
        shutil.rmtree(data := f"{standby.directory}/data")
        backup = [primary.programs / "pg_basebackup", "-d", primary.url, "-D", data, "-RNC", "-cfast", "-Sstandby"]
        subprocess.run(backup, user=primary.user, cwd="/", check=True)
        standby.options |= {"sync_replication_slots": "on", "hot_standby_feedback": "on"}
        standby.start()
        yield primary, standby


def test_sources_and_lookups_read_a_standby_but_a_sink_finds_the_primary(pair):
    primary, standby = pair
    run(primary, "INSERT INTO t VALUES (1, 'a')")
    until(lambda: run(standby, "TABLE t"))
    host = "[::1]" if has_ipv6() else "127.0.0.1"
    url = f"postgresql://rainband@[::1]:{free_port()},{host}:{standby.port}/postgres"
    for spout in SqlSpout("TABLE t", url=url, outputs=["id"]), PostgresChanges("t", url=url, outputs=["id"]):
        assert [row[0] for row in read_bounded(spout)] == [1]
    pairs = StreamBuilder("lookup").source([{"id": 1}]).enrich(SqlTable("t", url=url, key="id"), on="id")
    assert [pair.right["note"] for pair in run_stream(pairs)] == ["a"]
    with writing(SqlSink("copy", url=url.replace("/postgres", f",{host}:{primary.port}/postgres"))) as write:
        write("id", [[2]])
    assert run(primary, "SELECT id FROM copy") == [(2,)]


def test_a_sink_leaves_a_server_that_has_become_read_only(db):
    run(db, "ALTER ROLE rainband SET default_transaction_read_only = on")
    with writing(SqlSink("t", url=db.url)) as write:
        with pytest.raises(Exception, match="read-only transaction"):
            write("id", [[1]])
        run(db, "SET default_transaction_read_only = off", "ALTER ROLE rainband RESET ALL")  # for new sessions only
        write("id", [[1]])
    assert run(db, "SELECT id FROM t") == [(1,)]


def change_rows(url, stopped):
    dice = Random(1)
    while not stopped.wait(0.02):
        number = dice.randrange(300)
        upsert = f"INSERT INTO t VALUES ({number}, random()) ON CONFLICT (id) DO UPDATE SET note = excluded.note"
        try:
            with psycopg.connect(url, autocommit=True, target_session_attrs="read-write") as connection:
                connection.execute(upsert if dice.random() < 0.8 else f"DELETE FROM t WHERE id = {number}")
        except psycopg.OperationalError:
            pass  # the switchover is in progress


def test_a_mirror_stays_exact_through_a_switchover(pair):
    old, new = pair
    url = f"postgresql://rainband@127.0.0.1:{old.port},127.0.0.1:{new.port}/postgres"
    spout = PostgresChanges("t", url=url, outputs=["id", "note"], failover=True)
    sink = SqlSink("copy", url=url, key=["id"], delete_if={"op": "delete"})
    stopped = threading.Event()
    application = threading.Thread(target=change_rows, args=[url, stopped])
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster, ExitStack() as stack:
        running = cluster.submit(piped("mirror", spout, sink))
        application.start()
        stack.callback(application.join)
        stack.callback(stopped.set)
        is_synchronized = "SELECT 1 FROM pg_replication_slots WHERE synced AND NOT temporary"
        until(lambda: run(old, "SELECT pg_log_standby_snapshot()") and run(new, is_synchronized), running.errors)
        until(lambda: run(old, "TABLE copy"), running.errors)

        old.process.send_signal(signal.SIGINT)  # a fast shutdown, which waits for the standby
        old.process.wait()
        run(new, "SELECT pg_promote()")
        Path(old.directory, "data", "standby.signal").touch()
        old.options["primary_conninfo"] = new.url
        old.start()
        run(new, "INSERT INTO t VALUES (-1, 'after the switchover')")
        until(lambda: run(new, "SELECT 1 FROM copy WHERE id = -1"), running.errors)

        stack.close()
        until(lambda: run(new, "TABLE copy ORDER BY id") == run(new, "TABLE t ORDER BY id"), running.errors)
        assert not running.statistics().components["rows"].counters.get("gaps")
        assert not [error for error in running.errors() if "lack" in error.error or "lost" in error.error]
