"""Tables in real servers, for `enrich` and for SQL's lookup join."""

from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from uuid import UUID

import pytest
import redis
import sqlalchemy
from servers.brokers import Redis
from servers.mariadb import MariaDb
from servers.postgres import Postgres

from kit.connectors import QUICK, serving, until
from kit.queries import WRITTEN, Collect, append, run, table, written
from rainband import LocalCluster
from rainband.connections.databases import engine_of
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.tables import RedisTable, SqlTable

ONE = UUID(int=1)
NOON = datetime(2024, 3, 1, 12, tzinfo=UTC)


@dataclass
class Plan:
    level: int


@pytest.fixture(scope="module")
def database():
    yield from serving(Postgres)


@pytest.fixture(scope="module")
def mariadb():
    yield from serving(MariaDb)


@pytest.fixture(scope="module")
def hashes():
    yield from serving(Redis)


def execute(server, *statements):
    engine = engine_of("test", server.url)
    with engine.begin() as connection:
        for statement in statements:
            connection.execute(sqlalchemy.text(statement))
    engine.dispose()


def rights(keys, table):
    stream = StreamBuilder("test").source(keys).enrich(table, lambda key: key)
    return [row.right for row in run_stream(stream, burst=100)]


def test_keys_of_postgres(database):
    execute(
        database,
        "CREATE TYPE mood AS ENUM ('glad')",
        "CREATE TABLE kinds (level INT, u UUID, c CHAR(4), m mood, d NUMERIC(5, 2), t TIMESTAMPTZ, s TEXT, ip INET)",
        f"INSERT INTO kinds VALUES (7, '{ONE}', 'ab', 'glad', 1.5, '{NOON}', 'it''s', '10.0.0.1')",
    )
    for key, right, wrong in [
        ("level", "7", 2**40),
        ("u", str(ONE), "x"),
        ("c", "ab", "ab  c"),
        ("m", "glad", "sad"),
        ("d", 1.5, Decimal("1.501")),
        ("t", "2024-03-01T13:00+01:00", "never"),
        ("s", "it's", "\0"),
        ("ip", "10.0.0.1", "x"),
        (["u", "level"], (ONE, 7), (ONE, 8)),
    ]:
        assert rights([wrong, right], SqlTable("kinds", key=key, url=database.url, of=Plan)) == [None, Plan(7)], key


def test_a_row_that_a_view_cannot_compute_is_a_dead_letter(database, caplog):
    execute(database, "CREATE VIEW shares AS SELECT id, 6 / id AS level FROM generate_series(0, 3) id")
    assert rights([2, 0, 9], SqlTable("shares", key="id", url=database.url, of=Plan)) == [Plan(3), None]
    assert "the row 0 of shares: division by zero" in caplog.text


def test_keys_of_mariadb(mariadb):
    execute(
        mariadb,
        "CREATE TABLE kinds (name VARCHAR(9), n BIGINT UNSIGNED, t TIMESTAMP NULL)",
        f"INSERT INTO kinds VALUES ('ann', {2**63}, FROM_UNIXTIME({NOON.timestamp()}))",
    )
    row = {"name": "ann", "n": 2**63, "t": NOON}
    assert rights(["ann", "ANN", 0], SqlTable("kinds", key="name", url=mariadb.url)) == [row, None, None]
    assert rights([("ann", 2**63)], SqlTable("kinds", key=["name", "n"], url=mariadb.url)) == [row]


def test_hashes_are_found_as_the_sink_names_them(hashes, tmp_path):
    with redis.Redis.from_url(hashes.url, protocol=2) as client:
        client.hset("plans:a\\:b:1", mapping={"level": 7})
        client.set("plans:text", "no hash")
    assert rights([("a:b", 1), "text", ("a", None)], RedisTable("plans", url=hashes.url)) == [{"level": "7"}, None]
    script = table(tmp_path, "s", [{"k": "a:b", "id": 1}, {"k": "a:b", "id": 2}], delay_s=None)
    script += f"""CREATE TABLE plans (k TEXT, id INT, level INT, PRIMARY KEY (k, id))
        WITH (connector = 'redis', url = '{hashes.url}', cache_s = 60);"""
    assert sorted(run(script + "SELECT id, level FROM s LEFT JOIN plans USING (id, k)").rows) == [(1, 7), (2, None)]


@pytest.mark.parametrize("kind", ["database", "hashes"])
def test_rows_wait_while_the_server_is_down(request, tmp_path, kind):
    server = request.getfixturevalue(kind)
    if kind == "database":
        execute(server, "CREATE TABLE levels AS SELECT n AS id, n AS level FROM generate_series(0, 6) n")
        levels = SqlTable("levels", key="id", secret="server", of=Plan)
    else:
        with redis.Redis.from_url(server.url, protocol=2) as client:
            for number in range(7):
                client.hset(f"levels:{number}", "level", number)
        levels = RedisTable("levels", secret="server", of=Plan)

    def send(start):
        append(tmp_path / "in.jsonl", [{"id": number % 7, "n": number} for number in range(start, start + 500)])

    def failures():
        return [each.text for each in running.statistics().health.findings if each.verdict.value == "failing"]

    WRITTEN.clear()
    send(0)
    builder = StreamBuilder("outage", QUICK, parallelism=2)
    rows = builder.source(FileSpout(tmp_path / "in.jsonl", outputs=["id", "n"], follow=True))
    pairs = rows.enrich(levels, on="id", cache_s=0).map(lambda row: (row.right.level, row.left["n"]))
    pairs.to("sink", Collect(), fields=["level", "n"])
    with LocalCluster(secrets={"server": server.url}) as cluster:
        running = cluster.submit(builder.create_topology())
        until(lambda: len(written()) == 500)
        server.kill()
        send(500)
        until(lambda: any("the table levels" in text for text in failures()), failures)
        server.start()
        send(1000)
        until(lambda: len(written()) >= 1500 and not failures(), failures)
    assert sorted(written(), key=lambda row: row[0]) == sorted([(number % 7, number) for number in range(1500)])
