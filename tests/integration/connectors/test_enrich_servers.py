"""Tables in real servers, for `enrich` and for SQL's lookup join."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from ipaddress import ip_address
from types import SimpleNamespace
from uuid import UUID

import numpy as np
import pytest
import redis
import sqlalchemy
from servers.brokers import Redis
from servers.mariadb import MariaDb
from servers.postgres import Postgres

from kit.connectors import QUICK, serving, until
from kit.key_types import check_key_types
from kit.queries import WRITTEN, Collect, append, run, table, written
from rainband import LocalCluster
from rainband.connectors.database.connection import engine_of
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


def test_each_key_type_of_postgres_outside_utc(database):
    execute(
        database,
        "CREATE EXTENSION ltree; CREATE EXTENSION citext; CREATE TYPE size AS ENUM ('small')",
        "CREATE DOMAIN account AS uuid; CREATE DOMAIN code AS CHAR(4) CHECK (VALUE <> 'x'); CREATE DOMAIN sku AS code",
        "CREATE DOMAIN cents AS NUMERIC(5, 2); CREATE DOMAIN moment AS TIMESTAMPTZ; CREATE DOMAIN small AS SMALLINT",
    )
    check_key_types(
        f"{database.url}{'&' if '?' in database.url else '?'}options=-ctimezone%3DAsia/Kolkata",
        ("SMALLINT", "7", [7, "7", 7.0, Decimal(7), np.int64(7)], [2**40, 7.5, "x"]),
        ("small", "1", [1, True], [2**40]),
        ("OID", "7", [7, "7", 7.0], [8, "x"]),
        ("REAL", "0.1", [0.1, "0.1", np.float32(0.1)], [0.2, 1e300]),
        ("DOUBLE PRECISION", "0.1", [0.1, Decimal("0.1")], [0.2]),
        ("cents", "1.5", [1.5, "1.50", Decimal("1.5")], [Decimal("1.501"), 10**9]),
        ("MONEY", "1.5", [Decimal("1.5")], [2]),
        ("BOOLEAN", "true", [True, "yes", np.True_], [False]),
        ("VARCHAR(2)", "'17'", ["17", 17, 17.0, np.str_("17")], ["170", "\0", "\ud800"]),
        ("sku", "'ab'", ["ab", "ab  "], ["ab  c", "x", "AB"]),
        ("BPCHAR", "'ab '", ["ab", "ab "], ["a"]),
        ("NAME", "'ab'", ["ab"], ["a"]),
        ("CITEXT", "'Ann'", ["Ann", "ANN"], ["An"]),
        ("size", "'small'", ["small"], ["large", 1]),
        ("account", f"'{UUID(int=171)}'", [UUID(int=171), str(UUID(int=171)).upper()], [ONE, "x"]),
        ("BYTEA", "'\\x00ff'", [b"\0\xff"], [b"\0"]),
        ("DATE", "'2024-03-01'", [date(2024, 3, 1), "2024-03-01", np.datetime64("2024-03-01")], [NOON, "today"]),
        ("TIMESTAMP", "'2024-03-01 12:00'", [NOON, "2024-03-01 12:00", np.datetime64("2024-03-01T12", "ns")], [1]),
        ("moment", f"'{NOON}'", [NOON, "2024-03-01 12:00", NOON.timestamp()], ["2024-03-01 17:30"]),
        ("TIME", "'12:30'", [time(12, 30), "12:30:00"], [time(12), "x"]),
        ("TIMETZ", "'12:30Z'", [time(12, 30, tzinfo=UTC)], [time(12, tzinfo=UTC)]),
        ("INTERVAL", "'-90 minutes'", [timedelta(minutes=-90), "-1:30"], [timedelta(minutes=90)]),
        ("INET", "'2001:db8::1'", ["2001:DB8:0::1", ip_address("2001:db8::1")], ["::1", "x"]),
        ("CIDR", "'10.0.0.0/8'", ["10.0.0.0/8"], ["10.0.0.1/8"]),
        ("MACADDR", "'08:00:2b:01:02:03'", ["08:00:2B:01:02:03", "0800.2b01.0203"], ["x"]),
        ("BIT(3)", "'101'", ["101"], ["1", "1010", "x"]),
        ("LTREE", "'a.b'", ["a.b"], ["a", "a..b"]),
        ("JSONB", """'{"a": 1}'""", ['{"a":1.0}'], ["{", 1]),
        ("TEXT[]", """ARRAY['a"b', 'c']""", [('a"b', "c")], [("a",), "x"]),
        ("INT4RANGE", "'[1,3)'", ["[1,2]"], ["[1,3]"]),
    )


def test_each_key_type_of_mariadb_outside_utc(mariadb):
    check_key_types(
        f"{mariadb.url}{'&' if '?' in mariadb.url else '?'}init_command=SET time_zone%3D'%2B05:30'",
        ("TINYINT", "0", [0, "0", 0.0, np.int8(0)], ["x", 256]),
        ("BIGINT UNSIGNED", str(2**64 - 1), [2**64 - 1], [2**64 - 2, -1]),
        ("BOOLEAN", "TRUE", [True, "true"], [False]),
        ("BIT(9)", "257", [257, b"\1\1"], [1]),
        ("YEAR", "2024", [2024, "2024"], [2025]),
        ("FLOAT", "0.1", [0.1, "0.1"], [0.2, float("inf")]),
        ("DOUBLE", "0.1", [0.1, Decimal("0.1")], [0.2]),
        ("DECIMAL(5, 2)", "1.5", [1.5, "1.50"], [Decimal("1.501"), "x"]),
        ("CHAR(4)", "'ab'", ["ab", "ab "], ["AB"]),
        ("VARCHAR(9) CHARACTER SET utf8mb4", "'a🎉'", ["a🎉"], ["a🎈", "\ud800"]),
        ("VARCHAR(9) CHARACTER SET utf8mb3", "'a?'", ["a?"], ["a🎉", "A?"]),
        ("VARCHAR(9) CHARACTER SET latin1 COLLATE latin1_german2_ci", "'ä'", ["ä"], ["ae", "茶"]),
        ("ENUM('2', '1') CHARACTER SET ascii", "'1'", ["1", 1], [2, "ä"]),
        ("SET('a', 'b')", "'a,b'", ["a,b"], ["a", 3]),
        ("BINARY(16)", f"X'{ONE.hex}'", [ONE, ONE.bytes, str(ONE)], [b"\1", 0]),
        ("VARBINARY(9)", "X'61ff'", [b"a\xff"], ["a"]),
        ("UUID", f"'{UUID(int=171)}'", [UUID(int=171), str(UUID(int=171)).upper()], [ONE, "x"]),
        ("INET6", "'2001:db8::1'", ["2001:DB8:0::1", ip_address("2001:db8::1")], ["::1", "x"]),
        ("DATE", "'2024-03-01'", [date(2024, 3, 1), "2024-03-01"], [NOON]),
        ("DATETIME(3)", "'2024-03-01 12:00'", [NOON, "2024-03-01T12:00"], [NOON + timedelta(microseconds=1)]),
        ("TIMESTAMP NULL", "'2024-03-01 17:30'", [NOON, "2024-03-01 12:00"], ["2024-03-01 17:30", "1960-01-01"]),
        ("TIME", "'12:30'", [time(12, 30), "12:30:00", timedelta(hours=12.5)], [timedelta(hours=-12.5), "x"]),
    )


def test_timestamps_of_mariadb_in_the_hour_that_happens_twice(mariadb):
    change = datetime(2024, 10, 27, 1, tzinfo=UTC)
    moments = [change + timedelta(minutes=minutes) for minutes in range(-300, 300, 30)]
    execute(
        mariadb,
        "INSERT INTO mysql.time_zone VALUES (9000, 'N')",
        "INSERT INTO mysql.time_zone_name VALUES ('Autumn', 9000)",
        "INSERT INTO mysql.time_zone_transition_type VALUES (9000, 0, 7200, 1, 'S'), (9000, 1, 3600, 0, 'W')",
        f"INSERT INTO mysql.time_zone_transition VALUES (9000, 0, 0), (9000, {change.timestamp()}, 1)",
        "SET time_zone = '+00:00'",
        "CREATE TABLE hours (t TIMESTAMP PRIMARY KEY)",
        *[f"INSERT INTO hours VALUES (FROM_UNIXTIME({moment.timestamp()}))" for moment in moments],
    )
    url = f"{mariadb.url}{'&' if '?' in mariadb.url else '?'}init_command=SET time_zone%3D'Autumn'"
    assert rights(moments, SqlTable("hours", key="t", url=url)) == [{"t": moment} for moment in moments]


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


@dataclass
class Icon:
    data: bytes | None = None


def test_bytes_in_hashes_arrive_unchanged(hashes):
    values = [b"abcd", b"\xff", "é".encode()]
    with redis.Redis.from_url(hashes.url, protocol=2) as client:
        for number, value in enumerate(values):
            client.hset(f"icons:{number}", "Data", value)
    assert rights([0, 1, 2], RedisTable("icons", url=hashes.url, of=Icon)) == list(map(Icon, values))


def test_hashes_are_found_as_the_sink_names_them(hashes, tmp_path):
    with redis.Redis.from_url(hashes.url, protocol=2) as client:
        client.hset("plans:a\\:b:1", mapping={"level": 7})
        client.set("plans:text", "no hash")
        client.hset("plans:17", "level", 1)
        client.hset("plans:18.0", "level", 2)
    for keys in ([17.0, 18, 17.5], [np.int64(17), Decimal("18.00"), 19]):
        assert rights(keys, RedisTable("plans", url=hashes.url, of=Plan)) == [Plan(1), Plan(2), None]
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


def test_a_widened_key_column_is_learned_before_a_key_misses(database):
    execute(database, "CREATE TABLE widened (id INT PRIMARY KEY)")
    notices = []
    widened = SqlTable("widened", key="id", url=database.url)
    widened.prepare(SimpleNamespace(report_notice=notices.append))
    assert widened([2**70]) == {}
    execute(database, "ALTER TABLE widened ALTER id TYPE NUMERIC", f"INSERT INTO widened VALUES ({2**70})")
    widened._reader.freshness = SimpleNamespace(is_stale=True)
    assert widened([2**70]) == {2**70: {"id": 2**70}}
    widened.cleanup()
    assert len(notices) == 1
