"""A live PostgreSQL mirror stays right, and its loop keeps running, while the server refuses rows, stalls and changes.

These tests use the real clock, because nothing is read on the worker's loop under a virtual one.
"""

import threading
from contextlib import closing
from itertools import count
from uuid import uuid4

import psycopg
import pytest
from servers.postgres import LogicalPostgres

from kit.connectors import serving, until
from kit.needs import started
from kit.pgbouncer import PgBouncer
from rainband import LocalCluster, TopologyBuilder
from rainband.connectors.postgres.catalog import Catalog
from rainband.connectors.postgres.reader import ChangeReader
from rainband.sinks import SqlSink
from rainband.sources import PostgresChanges

DIFFERENCES = """
    (SELECT id, cents, note FROM orders WHERE cents >= 0 EXCEPT ALL SELECT id, cents, note FROM copies)
    UNION ALL (SELECT id, cents, note FROM copies EXCEPT ALL SELECT id, cents, note FROM orders)"""
EVENTS = [
    "INSERT INTO orders VALUES (-2, -5)",  # which the copy refuses
    "UPDATE orders SET cents = 2 WHERE id = -1",  # the log lacks its large note
    "ALTER TABLE copies ADD COLUMN extra int",
    "ALTER TABLE orders ADD COLUMN extra int",
    "DELETE FROM orders WHERE id BETWEEN 2 AND 6",
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query = 'COMMIT' AND state = 'idle'",
]


@pytest.fixture(scope="module")
def server():
    yield from serving(LogicalPostgres)


@pytest.fixture
def db(server):
    with psycopg.connect(server.url, autocommit=True) as connection:
        connection.execute("DROP TABLE IF EXISTS orders, copies")
        connection.execute("CREATE TABLE orders (id bigint PRIMARY KEY, cents bigint, note text)")
        connection.execute("CREATE TABLE copies (id bigint PRIMARY KEY, cents bigint CHECK (cents >= 0), note text)")
        connection.execute(
            "INSERT INTO orders SELECT -1, 1, string_agg(md5(n::text), '') FROM generate_series(1, 500) n"
        )
        yield connection


@pytest.fixture
def sink_url(request, server):
    if request.param == "direct":
        yield server.url
        return
    with closing(started(lambda: PgBouncer(server))) as pooler:
        pooler.start()
        yield pooler.url


def record_threads(monkeypatch, owner, method_name):
    """Return a set that collects the threads on which the method is called."""
    threads = set()
    method = getattr(owner, method_name)

    def recording(*arguments):
        threads.add(threading.get_ident())
        return method(*arguments)

    monkeypatch.setattr(owner, method_name, recording)
    return threads


def build_mirror(name, source_url, sink_url, delivery):
    builder = TopologyBuilder(name, {"topology.sink.delivery": delivery})
    changes = PostgresChanges("orders", url=source_url, outputs=["id", "cents", "note"], fetch_unchanged=True)
    builder.set_spout("orders", changes)
    sink = SqlSink("copies", url=sink_url, key=["id"], delete_if={"op": "delete"})
    builder.set_bolt("copy", sink).global_grouping("orders")
    return builder.create_topology()


@pytest.mark.parametrize(
    ("sink_url", "delivery"),
    [("direct", "at-least-once"), ("pgbouncer", "at-least-once"), ("pgbouncer", "exactly-once")],
    indirect=["sink_url"],
)
def test_the_copy_equals_its_table_after_each_disturbance(server, db, sink_url, delivery, monkeypatch):
    loop_threads = record_threads(monkeypatch, ChangeReader, "_avoid_waiting")
    reading_threads = record_threads(monkeypatch, ChangeReader, "read")
    querying_threads = record_threads(monkeypatch, Catalog, "rows")
    ids = count()

    def insert_order():
        db.execute("INSERT INTO orders (id, cents) VALUES (%s, 1)", [next(ids)])

    def wait_for_copy():
        until(lambda: not db.execute(DIFFERENCES).fetchall(), running.errors)

    with LocalCluster(check_values="sample") as cluster, psycopg.connect(server.url) as other:
        running = cluster.submit(build_mirror(f"mirror-{uuid4().hex}", server.url, sink_url, delivery))
        for event in ["SELECT 1", *EVENTS]:
            db.execute(event)
            for _ in range(2):  # the second batch finds everything unchanged again
                insert_order()
                wait_for_copy()

        other.execute("LOCK TABLE copies")
        insert_order()
        until(lambda: db.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall())
        emitted = running.statistics().components["orders"].emitted
        insert_order()
        running.wait_until(lambda now: now.components["orders"].emitted > emitted, 60)
        other.rollback()
        wait_for_copy()
        assert running.statistics().dead_letters == 1
    assert loop_threads & reading_threads
    assert not loop_threads & querying_threads
