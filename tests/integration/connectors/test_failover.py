"""The contract in `kit.failover`, for SQL databases and Redis. Brokers run it in their own files."""

import socket
from contextlib import closing, contextmanager

import pytest
import redis
import sqlalchemy
from servers import free_port
from servers.brokers import Redis
from servers.daemon import LOGIN, PASSWORD
from servers.mysql import BinlogMariaDb

from kit.connectors import reading, until
from kit.failover import SHORT_TIMEOUTS, check_failover, without_loss
from kit.logins import SpoutProbe
from kit.needs import started
from kit.notes import Note, notes
from kit.relay import Relay
from kit.replicas import MySqlPair, PostgresPair, RedisPair
from kit.sinks import prepared, tuples
from rainband import Batch, FailTuple, UsageError
from rainband.connectors.database.connection import engine_of
from rainband.sinks import RedisSink, SqlSink
from rainband.sources import MySqlChanges, RedisStreamSpout, SqlSpout
from rainband.tables import RedisTable

pytestmark = pytest.mark.usefixtures("small_ca_bundle")


@pytest.fixture(scope="module")
def mariadb():
    with MySqlPair(BinlogMariaDb) as pair:
        yield pair


@pytest.fixture(scope="module")
def postgres():
    with PostgresPair() as pair:
        yield pair


@pytest.fixture
def redis_pair():
    with RedisPair() as pair:
        yield pair


@contextmanager
def connected(url):
    engine = engine_of("the test", url)
    try:
        with engine.connect() as connection:
            yield connection
    finally:
        engine.dispose()


def test_mariadb(mariadb):
    with Relay(mariadb.primary.port) as relay:
        changes = MySqlChanges("captured", url=relay.reroute(mariadb.primary.url), of=Note)
        probes = mariadb.probes(f"mysql://app@127.0.0.1:{relay.port}/shop")
        check_failover(relay, *probes, SpoutProbe(changes, mariadb.create_table("captured")), pair=mariadb)


def test_postgres(postgres):
    with Relay(postgres.primary.port) as relay:
        check_failover(relay, *postgres.probes(relay.reroute(postgres.primary.url)), pair=postgres)


def test_redis(redis_pair):
    with Relay(redis_pair.primary.port) as relay:
        url = f"{relay.reroute(redis_pair.primary.url)}?socket_timeout=1"
        check_failover(relay, *redis_pair.probes(url=url), pair=redis_pair)


def test_a_slow_query_outlasts_the_timeouts(mariadb, postgres, monkeypatch):
    for name, value in SHORT_TIMEOUTS.items():
        monkeypatch.setattr(name, value)
    for pair, query in (mariadb, "SELECT 7, sleep(3)"), (postgres, "SELECT 7, pg_sleep(3)"):
        with connected(pair.primary.url) as connection:
            assert connection.exec_driver_sql(query).scalar() == 7


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="needs Linux")
@pytest.mark.parametrize(
    ("store", "options", "expected_ms"),
    [
        ("mariadb", "", 20_000),
        ("mariadb", "?write_timeout=300", 300_000),
        ("postgres", "", 20_000),
        ("postgres", "?tcp_user_timeout=0", 0),
        ("postgres", "?keepalives_idle=100&keepalives_count=4", 120_000),
    ],
)
def test_a_timeout_in_the_url_wins(request, store, options, expected_ms):
    with connected(request.getfixturevalue(store).primary.url + options) as connection:
        driver = connection.connection.driver_connection
        with socket.fromfd(getattr(driver, "_sock", driver).fileno(), socket.AF_INET, socket.SOCK_STREAM) as link:
            assert link.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == expected_ms


def test_mariadb_connects_without_the_socket_options_of_linux(mariadb, monkeypatch):
    mariadb.primary.run("CREATE USER neighbor@localhost")
    with connected(f"mysql://neighbor@/?unix_socket={mariadb.primary.directory}/socket") as connection:
        assert connection.exec_driver_sql("SELECT 1").scalar() == 1
    for name in "TCP_KEEPIDLE", "TCP_USER_TIMEOUT":
        monkeypatch.delattr(socket, name, raising=False)
    with connected(mariadb.primary.url) as connection:
        assert connection.exec_driver_sql("SELECT 1").scalar() == 1


def test_a_mysql_server_that_never_greets_times_out():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        engine = engine_of("the test", f"mysql://app@127.0.0.1:{silent.getsockname()[1]}/shop?connect_timeout=1")
        with pytest.raises(sqlalchemy.exc.OperationalError, match="timed out"):
            engine.connect()


def test_a_rejected_row_costs_no_connection(mariadb):
    mariadb.create_table("strict")
    sink = prepared(SqlSink("strict", url=f"mysql://app@127.0.0.1:{mariadb.primary.port}/shop"))
    connections = []
    sqlalchemy.event.listen(sink.engine, "connect", lambda connection, _: connections.append(connection))
    sink.write(tuples("id text", [(1, "first")]), Batch("w-1"))
    with pytest.raises(FailTuple):
        sink.write(tuples("id text", [(1, "duplicate")]), Batch("w-2"))
    sink.write(tuples("id text", [(2, "second")]), Batch("w-2"))
    sink.cleanup()
    assert len(connections) == 1


@pytest.mark.parametrize("store", ["mariadb", "postgres"])
def test_a_sql_spout_that_reads_a_replica_reports_a_true_loss(request, store):
    pair = request.getfixturevalue(store)
    insert = pair.create_table("restarted")
    insert(notes(10, 15))
    spout = SqlSpout("SELECT * FROM restarted", url=pair.replica.url, of=Note, growing="id", poll_s=0)
    with reading(spout) as source:
        assert source.take(5) == notes(10, 15)
        pair.run(pair.primary, "DELETE FROM restarted")
        insert(notes(0, 2))
        assert source.read() == []
        assert source.count("gaps") == 1


def test_a_redis_spout_that_reads_a_replica_reports_a_true_loss(redis_pair):
    def recreate(rows):
        redis_pair.primary.client.delete("in")
        for number, text in rows:
            redis_pair.primary.client.xadd("in", {"id": number, "text": text}, f"{number}-1")
        until(redis_pair.has_caught_up)

    recreate(notes(10, 15))
    spout = RedisStreamSpout("in", url=redis_pair.replica.url, of=Note)
    with reading(spout) as source:
        assert source.take(5) == notes(10, 15)
        recreate(notes(0, 3))
        assert source.take(3) == notes(0, 3)
        assert source.count("gaps") == 1
    recreate([(0, "another")])
    with reading(spout, source.reader.position) as restarted:
        assert restarted.take(1) == [(0, "another")]
        assert restarted.count("gaps") == 1


@pytest.fixture
def sentinel(redis_pair):
    server = redis_pair.add(Redis)
    server.configure(
        "bind 127.0.0.1", f"port {server.port}", f"tls-port {server.tls_port}", *redis_pair.tls_settings,
        "requirepass other-s3cret", f"sentinel monitor shop 127.0.0.1 {redis_pair.primary.tls_port} 1",
        "sentinel auth-user shop rainband", f"sentinel auth-pass shop {PASSWORD}",
    )  # fmt: skip
    server.process = server.run([*server.argv, "--sentinel"], server.tls_port)
    with redis.Redis("127.0.0.1", server.port, password="other-s3cret", protocol=2) as server.client:
        until(lambda: any(each["master-link-status"] == "ok" for each in server.client.sentinel_slaves("shop")))
        yield server


@pytest.mark.parametrize("is_killed", [True, False], ids=["killed", "still writable"])
def test_sentinel_replaces_the_primary(redis_pair, sentinel, monkeypatch, is_killed):
    pair = redis_pair
    hosts = f"127.0.0.1:{free_port()},127.0.0.1:{sentinel.tls_port}"  # the first is down
    url = f"rediss+sentinel://{LOGIN}@{hosts}/shop/0?sentinel_password=other-s3cret"
    monkeypatch.setattr("rainband.connectors.freshness.FRESH_S", 3600 if is_killed else 0)
    with without_loss(*pair.probes(url=url, tls={"ca": pair.primary.cert})) as job:
        until(pair.has_caught_up)
        if is_killed:
            pair.primary.kill()
        sentinel.client.execute_command("SENTINEL", "FAILOVER", "shop")
        until(lambda: sentinel.client.sentinel_master("shop")["port"] == pair.replica.tls_port)
        pair.primary = pair.replica
        pair.is_paused = True
        job.pass_rows()
        sentinel.kill()  # open connections work without it


def test_mistakes_in_a_sentinel_url_are_explained_without_passwords(redis_pair, sentinel):
    trusted = {"ca": redis_pair.primary.cert}
    for ending, tls, expected in [
        ("", trusted, "must end with the name of the service"),
        ("/typo?sentinel_password=other-s3cret", trusted, "'typo'.*check the service name"),
        ("/shop?sentinel_password=wrong-s3cret", trusted, "invalid username-password"),
        ("/shop?sentinel_password=other-s3cret", None, "certificate verify failed"),
    ]:
        url = f"rediss+sentinel://{LOGIN}@127.0.0.1:{sentinel.tls_port}{ending}"
        spout = RedisStreamSpout("in", url=url, of=Note, tls=tls)
        with pytest.raises((ConnectionError, UsageError), match=expected) as caught, reading(spout):
            pass
        assert "s3cret" not in str(caught.value)
        assert "<redis" not in str(caught.value)


def test_one_shard_of_redis_cluster_is_read_and_other_errors_are_explained():
    with closing(started(Redis)) as owner, closing(started(Redis)) as other:
        for server in owner, other:
            server.bus_port = free_port()
            server.argv += ["--cluster-enabled", "yes", "--cluster-port", str(server.bus_port)]
            server.start()
        with redis.Redis.from_url(owner.url, protocol=2) as client, redis.Redis.from_url(other.url, protocol=2) as peer:
            client.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
            client.execute_command("CLUSTER", "MEET", "127.0.0.1", other.port, other.bus_port)
            until(lambda: all(each.cluster("INFO")["cluster_state"] == "ok" for each in (client, peer)))
            client.xadd("in", {"id": 1, "text": "tea"})
        with reading(RedisStreamSpout("in", url=owner.url, of=Note)) as source:
            assert source.take(1) == [(1, "tea")]
        moved = rf"cluster node 127.0.0.1:{owner.port} \(MOVED\). Redis Cluster"
        with pytest.raises(ConnectionError, match=moved), reading(RedisStreamSpout("in", url=other.url, of=Note)):
            pass
        table = RedisTable("notes", url=other.url)
        table.prepare(source.source.context.task)
        with pytest.raises(Exception, match=moved):
            table.find([1])
        with pytest.raises(ConnectionError, match=r"\(CROSSSLOT\). Redis Cluster"):
            prepared(RedisSink("out", url=owner.url)).write(tuples("id", [(1,)]), Batch("w-1"))
