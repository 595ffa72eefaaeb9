"""Tables that change, in real servers."""

import json
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from confluent_kafka import Producer
from servers.postgres import LogicalPostgres

from kit.changes import logged
from kit.needs import started
from kit.queries import WRITTEN, bag, topology_of
from rainband import LocalCluster

EXAMPLE = Path(__file__).parents[3] / "examples" / "best_regions.sql"
BEST = "SELECT region, sum(cents)::BIGINT FROM orders JOIN buyers USING (buyer) GROUP BY 1 ORDER BY 2 DESC LIMIT 3"
STEPS = [
    "INSERT INTO orders SELECT n, n % 7, n * n FROM generate_series(1, 50) n",
    "UPDATE buyers SET region = 'moved' WHERE buyer < 2; DELETE FROM orders WHERE id > 45",
    "UPDATE orders SET id = id + 100, buyer = 3 WHERE id % 4 = 0",
    "TRUNCATE orders; INSERT INTO orders VALUES (1, 1, 5)",
]


@pytest.fixture
def url():
    with closing(started(LogicalPostgres)) as server:
        server.start()
        yield server.url


def test_the_example_keeps_the_best_regions_current(url):
    with psycopg.connect(url, autocommit=True) as database, LocalCluster(secrets={"shop": url}) as cluster:
        database.execute("""
            CREATE TABLE orders (id BIGINT PRIMARY KEY, buyer BIGINT, cents BIGINT);
            CREATE TABLE buyers (buyer BIGINT PRIMARY KEY, region TEXT);
            CREATE TABLE best (region TEXT PRIMARY KEY, cents BIGINT);
            INSERT INTO buyers SELECT n, 'region ' || n % 5 FROM generate_series(0, 6) n""")

        def is_current(statistics):
            return set(database.execute("SELECT * FROM best")) == set(database.execute(BEST))

        running = cluster.submit(topology_of(EXAMPLE.read_text()))
        for step in STEPS:
            database.execute(step)
            assert running.wait_until(is_current, 90).dead_letters == 0


def test_a_key_other_than_that_of_postgres_is_followed_or_refused(url):
    script = "".join([
        f"CREATE TABLE {name} (id INT, login TEXT PRIMARY KEY) WITH (connector = 'postgres-changes', secret = 'shop');"
        for name in ("whole", "bare")
    ])  # fmt: skip
    WRITTEN.clear()
    cluster = LocalCluster(secrets={"shop": url}, raise_errors=False)
    with psycopg.connect(url, autocommit=True) as database, cluster:
        database.execute("""
            CREATE TABLE whole (id INT PRIMARY KEY, login TEXT); CREATE TABLE bare (id INT PRIMARY KEY, login TEXT);
            ALTER TABLE whole REPLICA IDENTITY FULL;
            INSERT INTO whole VALUES (1, 'a'), (2, 'b'); INSERT INTO bare VALUES (3, 'x')""")
        running = cluster.submit(topology_of(script + "FROM whole UNION ALL FROM bare"))
        running.wait_until(lambda _: any("rows of bare" in each.error for each in running.errors()), 90)
        assert (3, "x") not in logged()
        database.execute("ALTER TABLE bare REPLICA IDENTITY FULL")
        running.wait_until(lambda _: len(logged()) == 3, 90)
        database.execute("UPDATE whole SET login = CASE login WHEN 'a' THEN 'b' ELSE 'a' END")
        running.wait_until(lambda _: logged() == bag([(1, "b"), (2, "a"), (3, "x")]), 90)
        database.execute("UPDATE whole SET login = 'c' WHERE id = 1; DELETE FROM whole WHERE id = 2")
        running.wait_until(lambda _: logged() == bag([(1, "c"), (3, "x")]), 90)


def test_tombstones_are_read_and_written(broker):
    kafka = f"WITH (connector = 'kafka', servers = '{broker.servers}')"
    stock = f"CREATE TABLE sql_stock (id INT PRIMARY KEY, shelf TEXT, row INT) {kafka};"
    shelves = f"CREATE TABLE sql_shelves (shelf TEXT, row INT, n INT, PRIMARY KEY (shelf, row)) {kafka};"
    insert = "INSERT INTO sql_shelves SELECT shelf, row, count(*) FROM sql_stock GROUP BY ALL; FROM sql_shelves"
    for topic in ("sql_stock", "sql_shelves"):
        broker.create_topic(topic, 1)
    producer = Producer({"bootstrap.servers": broker.servers})
    WRITTEN.clear()
    with LocalCluster() as cluster:
        running = cluster.submit(topology_of(stock + shelves + insert))
        for key, shelf in enumerate("aab"):
            producer.produce("sql_stock", json.dumps({"id": key, "shelf": shelf, "row": 1}), str(key))
        assert producer.flush(30) == 0
        running.wait_until(lambda _: logged() == bag([("a", 1, 2), ("b", 1, 1)]), 90)
        for key in ("2", '{"schema": {}, "payload": {"id": 0}}', "no number"):
            producer.produce("sql_stock", None, key)
        assert producer.flush(30) == 0
        running.wait_until(lambda now: logged() == bag([("a", 1, 1)]) and now.dead_letters == 1, 90)


def test_a_key_in_several_partitions_is_reported(broker):
    broker.create_topic("sql_spread", 2)
    producer = Producer({"bootstrap.servers": broker.servers})
    for key, partition in ((1, 0), (2, 1), (2, 0)):
        producer.produce("sql_spread", json.dumps({"id": key}), partition=partition)
    producer.flush()
    table = f"CREATE TABLE sql_spread (id INT PRIMARY KEY) WITH (connector = 'kafka', servers = '{broker.servers}');"
    with LocalCluster() as cluster:
        running = cluster.submit(topology_of(table + "FROM sql_spread"))
        running.wait_until(lambda _: running.errors(), 90)
        assert ["the key {'id': 2} of sql_spread" in each.error for each in running.errors()] == [True]
