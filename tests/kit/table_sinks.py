"""The contract of the sinks that keep a table, and a table in each store to check it on.

Each table has the key `id` and the text columns `a` and `b`. `DIFFERENCES` lists where stores differ on purpose.
"""

import pickle
import sqlite3
from contextlib import closing, contextmanager, nullcontext
from itertools import count
from typing import NamedTuple
from uuid import uuid4

import pytest
from msgspec import UNSET

from kit.connectors import piped
from kit.sinks import tuples
from rainband import Batch, FailTuple, TopologyBuilder, TopologyContext, UsageError
from rainband.sinks import CassandraSink, ClickHouseSink, MongoSink, PrintSink, RedisSink, SqlSink
from rainband.sources import IterableSpout

MIRROR = {"key": ["id"], "delete_if": {"op": "delete"}, "truncate_if": {"op": "truncate"}}
TRUNCATE = (None, None, None, "truncate")


class Behaviour(NamedTuple):
    keeps_unset_values: bool = True
    takes_none_as_key: bool = False
    notices_a_dropped_table: bool = True


DIFFERENCES = {
    "clickhouse": Behaviour(keeps_unset_values=False),  # it replaces whole rows
    "mongodb": Behaviour(takes_none_as_key=True),  # null is a value like any other there
    "search": Behaviour(keeps_unset_values=False),  # it replaces whole documents
    "redis": Behaviour(notices_a_dropped_table=False),  # hashes also expire and are evicted
}


class Sqlite:
    name = "sqlite"

    def __init__(self, folder):
        self.path = folder / "shop.db"

    def sink(self, **options):
        return SqlSink("orders", url=f"sqlite:///{self.path}", **options)

    def run(self, statement):
        with closing(sqlite3.connect(self.path)) as database, database:
            return database.execute(statement).fetchall()

    def rows(self):
        return self.run("SELECT id, a, b FROM orders")

    def drop(self):
        self.run("DROP TABLE orders")

    def lose_all(self):
        self.run("DELETE FROM orders")
        self.run("DELETE FROM rainband_batches")


class InLake:
    """A table of `kit.lakes`."""

    def __init__(self, lake):
        self.name, self.sink, self.lake = lake.name, lake.sink, lake
        self.drop = self.lose_all = lake.drop

    def rows(self):
        return self.lake.rows("id", "a", "b")


class InRedis:
    name = "redis"

    def __init__(self, server):
        self.url, self.prefix = server.url, uuid4().hex

    def client(self):
        import redis

        return redis.Redis.from_url(self.url, decode_responses=True, protocol=2)

    def sink(self, **options):
        return RedisSink(self.prefix, url=self.url, **options)

    def rows(self):
        with self.client() as client:
            hashes = list(map(client.hgetall, client.keys(f"{self.prefix}:*")))
        return [(int(each["id"]), each.get("a"), each.get("b")) for each in hashes]

    def drop(self):
        with self.client() as client:
            client.delete(*client.keys(f"{self.prefix}:*"))

    def lose_all(self):
        with self.client() as client:
            client.flushall()


class InMongoDb:
    name = "mongodb"

    def __init__(self, server):
        self.url = f"{server.url}/{uuid4().hex}"

    @contextmanager
    def database(self):
        import pymongo

        with pymongo.MongoClient(self.url, w="majority") as client:
            yield client.get_database()

    def sink(self, **options):
        return MongoSink("orders", url=self.url, **options)

    def rows(self):
        with self.database() as database:
            return [(each["id"], each.get("a"), each.get("b")) for each in database.orders.find()]

    def drop(self):
        with self.database() as database:
            database.orders.drop()

    def lose_all(self):
        with self.database() as database:
            database.client.drop_database(database)


class ColumnStore:
    """Its table must exist before the sink writes, so `drop` creates it again."""

    def __init__(self, server):
        self.server, self.table = server, f"t{uuid4().hex}"
        self.drop()

    def sink(self, **options):
        return self.sink_class(self.table, url=self.server.url, **options)

    def drop(self):
        self.run(f"DROP TABLE IF EXISTS {self.table}")
        self.run(f"CREATE TABLE {self.table} {self.definition}")

    def lose_all(self):
        self.run(f"TRUNCATE TABLE {self.table}")
        self.run("TRUNCATE TABLE rainband_batches")


class InCassandra(ColumnStore):
    name, sink_class = "cassandra", CassandraSink
    definition = "(id bigint PRIMARY KEY, a text, b text)"

    def run(self, statement):
        return self.server.session.execute(statement)

    def rows(self):
        return list(map(tuple, self.run(f"SELECT id, a, b FROM {self.table}")))


class InClickHouse(ColumnStore):
    name, sink_class = "clickhouse", ClickHouseSink
    definition = """(id Int64, a Nullable(String), b Nullable(String), version UInt64, deleted UInt8)
    ENGINE = ReplacingMergeTree(version, deleted) ORDER BY id"""

    def run(self, statement):
        self.server.client.command(statement)

    def rows(self):
        return self.server.client.query(f"SELECT id, a, b FROM {self.table} FINAL").result_rows


class Task:
    """Writes rows (id, a, b, op) as the engine does. `reports` has the sink's errors and notices."""

    def __init__(self, sink, is_first_start):
        plan = piped("shop", IterableSpout([], outputs=["id"]), PrintSink()).plan
        self.sink, self.reports = pickle.loads(pickle.dumps(sink)), []
        self.context = TopologyContext(plan, plan.tasks["sink"].start, report_error=self.reports.append)
        self.context.is_first_start = is_first_start
        self.writer, self.numbers, self.previous = uuid4().hex, count(1), ""
        try:
            self.sink.prepare(self.context)
        except UsageError:
            self.sink.cleanup()
            raise

    def write(self, *rows):
        """Returns the rows that were refused."""
        batch = Batch(f"{self.writer}-{next(self.numbers)}")
        batch.previous = self.previous
        refused = self.repeat(batch, *rows)
        self.previous = batch
        return refused

    def repeat(self, batch, *rows):
        tups, refused = tuples("id a b op", rows), []
        for is_last_try in False, True:  # a sink finds out that its table is gone when a write fails
            try:
                self.sink.write(tups, batch)
            except FailTuple as error:
                refused = [tuple(tup.values) for tup in tups if tup in error.tups]
                if not error.rest_is_written:
                    self.sink.write([tup for tup in tups if tup not in error.tups], batch)
            except Exception:
                if is_last_try:
                    raise
                continue
            break
        self.sink.publish_staged()
        return refused


@contextmanager
def mirror(store, is_first_start=False, **options):
    task = Task(store.sink(**MIRROR | options), is_first_start)
    try:
        yield task
    finally:
        task.sink.cleanup()


def put(number, a="a", b="b"):
    return number, a, b, "set"


def delete(number):
    return number, None, None, "delete"


def ids(store):
    return sorted([row[0] for row in store.rows()], key=str)


class TableSinkContract:
    """A subclass gives the fixture `store`."""

    @pytest.fixture
    def behaviour(self, store):
        return DIFFERENCES.get(store.name, Behaviour())

    def test_rows_replace_and_delete_those_with_their_key(self, store):
        with mirror(store) as task:
            task.write(put(1), put(2), put(3), put(4), put(1, "z"), put(1, "newest"))
            task.write(put(2, None, "x"), delete(3), put(5), delete(5), delete(4), put(4, "back"), delete(6))
        assert sorted(store.rows()) == [(1, "newest", "b"), (2, None, "x"), (4, "back", "b")]
        assert task.reports == []

    def test_unset_keeps_a_value_unless_its_row_was_deleted(self, store, behaviour):
        updates = [put(1, UNSET, "x"), put(2, UNSET, "x")]
        with mirror(store) as task:
            task.write(put(1), put(2))
            refused = task.write(delete(2), *updates)
        if behaviour.keeps_unset_values:
            assert (refused, sorted(store.rows())) == ([], [(1, "a", "x"), (2, None, "x")])
        else:
            assert (refused, store.rows()) == (updates, [(1, "a", "b")])

    def test_a_key_of_none_is_one_dead_letter(self, store, behaviour):
        with mirror(store) as task:
            task.write(put(1))
            refused = task.write(put(None), put(2))
        assert (refused, ids(store)) == (([], [1, 2, None]) if behaviour.takes_none_as_key else ([put(None)], [1, 2]))

    def test_a_truncate_deletes_the_rows_before_it_and_its_repeat_no_others(self, store):
        rows = put(3), TRUNCATE, put(4), TRUNCATE, put(2, "back"), put(5)
        with mirror(store) as task:
            task.write(put(1), put(2))
            assert task.write(*rows) == []
            task.repeat(batch := task.previous, *rows)
            assert sorted(store.rows()) == [(2, "back", "b"), (5, "a", "b")]
            task.write(put(6))
            task.repeat(batch, *rows)
            assert ids(store) == [2, 5, 6]
            task.write(TRUNCATE)
            assert ids(store) == []
            task.write(put(1))
        assert (ids(store), task.reports) == ([1], [])

    def test_a_truncate_needs_a_single_task(self, store):
        builder = TopologyBuilder("shop")
        builder.set_spout("rows", IterableSpout([], outputs=["id"]))
        builder.set_bolt("sink", PrintSink(), 2).shuffle_grouping("rows")
        plan = builder.create_topology().plan
        with pytest.raises(UsageError, match="Give it one task"):
            store.sink(**MIRROR).prepare(TopologyContext(plan, plan.tasks["sink"].start))

    def test_options_that_do_not_fit_together_are_refused(self, store):
        for options in {"truncate_if": {"kind": "all"}}, {"delete_if": None}, {"owns_table": "yes"}, {"key": []}:
            with pytest.raises(UsageError):
                store.sink(**MIRROR | options)

    @pytest.mark.parametrize(("owns_table", "left"), [(None, [1]), (False, [1]), (True, [])])
    def test_rows_of_an_earlier_run(self, store, owns_table, left):
        with mirror(store, is_first_start=True, owns_table=owns_table) as first:
            first.write(put(1))
        with mirror(store, owns_table=owns_table) as restarted:
            assert (ids(store), first.reports, restarted.reports) == ([1], [], [])
        outcome = pytest.raises(UsageError, match="owns_table") if owns_table is None else nullcontext()
        with outcome, mirror(store, is_first_start=True, owns_table=owns_table) as new:
            assert new.reports == []
        assert ids(store) == left

    @pytest.mark.parametrize("event", ["lose_all", "drop"])
    def test_lost_rows_are_reported_once_and_later_ones_are_written(self, store, behaviour, event):
        with mirror(store) as task:
            task.write(put(1))
            getattr(store, event)()
            task.write(put(2))
            task.write(put(3))
        is_noticed = event == "lose_all" or behaviour.notices_a_dropped_table
        assert ["lacks" in str(each) for each in task.reports] == [True] * is_noticed
        assert bool(task.context.metrics.degraded) == is_noticed
        assert ids(store) == [2, 3]
