"""SqlSink empties a PostgreSQL table only if it can fill it, and only once with several tasks."""

from uuid import uuid4

import psycopg
import pytest

from kit.connectors import QUICK, until
from rainband import LocalCluster
from rainband.sinks import SqlSink
from rainband.streams import StreamBuilder

STAMP = """CREATE FUNCTION {t}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.seen = now(); RETURN new; END';
    CREATE TRIGGER stamp BEFORE INSERT ON {t} FOR EACH ROW EXECUTE FUNCTION {t}()"""


@pytest.fixture
def table(postgres):
    name = f"t{uuid4().hex[:8]}"
    with psycopg.connect(postgres.url.replace("+psycopg", ""), autocommit=True) as connection:
        connection.execute(f"CREATE TABLE {name} (id int, seen timestamptz NOT NULL)")
        connection.execute(f"INSERT INTO {name} VALUES (-1, now())")
        yield name, connection


def build(url, name):
    builder = StreamBuilder("owner", config=QUICK)
    rows = builder.source(range(40)).map(lambda number: {"id": number})
    rows.write(SqlSink(name, url=url, owns_table=True), parallelism=4)
    return builder.create_topology()


def read_ids(name, connection):
    return [number for (number,) in connection.execute(f"SELECT id FROM {name} ORDER BY id")]


def test_the_rows_stay_until_the_table_can_take_the_new_ones(postgres, table):
    name, connection = table
    with LocalCluster() as cluster:
        running = cluster.submit(build(postgres.url, name))
        until(lambda: any("needs a value for 'seen'" in record.error for record in running.errors()))
        assert read_ids(*table) == [-1]
        connection.execute(STAMP.format(t=name))
        until(lambda: read_ids(*table) == list(range(40)), running.errors)
