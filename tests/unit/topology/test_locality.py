"""Which topologies may use something that only their own hosts have."""

from types import SimpleNamespace

import pytest

from rainband import Bolt, Sink, Spout, TopologyBuilder
from rainband.cli.submitting.guarantees import describe_lost_host
from rainband.sinks import FileSink, HttpSink, SqlSink, StompSink
from rainband.sources import FileSpout, IterableSpout, KafkaSpout, MqttSpout, RedisStreamSpout, SqlSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.tables import SqlTable
from rainband.topology.checks.locality import describe_locality
from rainband.topology.secrets import Secrets

ID = ["id"]
PATH = "uses a local path"
LOOPBACK = "uses localhost"


class SilentSpout(Spout):
    pass


class SilentSink(Sink):
    pass


class Appending(Bolt):
    def writes_to(self):
        return ["/var/log/rows"]

    def execute(self, tup):
        pass


COMPONENTS = [
    (lambda: FileSpout("in/*.csv", outputs=ID, check=False), PATH),
    (lambda: FileSpout("memory://bucket/in/*.csv", outputs=ID, check=False), ""),
    (lambda: KafkaSpout("rows", servers="kafka:9092"), ""),
    (lambda: KafkaSpout("rows", servers="kafka:9092,localhost:9092"), LOOPBACK),
    (lambda: MqttSpout("/sensors/#", url="mqtt://broker", outputs=ID), ""),
    (lambda: RedisStreamSpout("rows", url="unix:///run/redis.sock", outputs=ID), PATH),
    (lambda: SqlSpout("SELECT * FROM t", url="sqlite:///t.db", outputs=ID), PATH),
    (lambda: SqlSpout("SELECT * FROM t", secret="database", outputs=ID), ""),
    (SilentSpout, "does not say where it reads"),
    (lambda: FileSink("out"), PATH),
    (lambda: FileSink("memory://bucket/out"), ""),
    (lambda: SqlSink("t", url="sqlite:///t.db"), PATH),
    (lambda: SqlSink("t", url="postgresql://ann@db/shop"), ""),
    (lambda: SqlSink("t", url="postgresql://ann@/shop"), PATH),
    (lambda: HttpSink("http://127.0.0.1:8000/rows"), LOOPBACK),
    (lambda: HttpSink("http://localhost.example.com/rows"), ""),
    (lambda: StompSink("/queue/rows", url="stomp://broker"), ""),
    (SilentSink, "does not say where it writes"),
    (Bolt, ""),
]


@pytest.mark.parametrize(("make", "reason"), COMPONENTS)
def test_a_source_or_sink_is_local_if_it_names_a_path_or_localhost_or_says_nothing(make, reason):
    locality = describe_locality(make(), ["source"])
    assert (LOOPBACK if locality.names_loopback else locality.reason) == reason


def test_a_bolt_may_name_its_files():
    builder = TopologyBuilder("job")
    builder.set_spout("rows", IterableSpout([{"id": 1}]))
    builder.set_bolt("log", Appending()).shuffle_grouping("rows")
    topology = builder.create_topology()
    assert topology.plan.find_local_use(shares_loopback=True) == f"'log' {PATH}"
    assert not [warning for warning in topology.warnings if "writes_to" in warning]


@pytest.mark.parametrize(
    ("url", "reason"),
    [("sqlite:///users.db", PATH), ("postgresql://localhost/shop", LOOPBACK), ("postgresql://db/shop", "")],
)
def test_lookup_tables_count(url, reason):
    builder = StreamBuilder("job")
    rows = builder.source(IterableSpout([{"id": 1}]), name="rows")
    rows.enrich(SqlTable("users", key="id", url=url), on="id", name="users").write(HttpSink("http://server/"))
    plan = builder.create_topology().plan
    assert plan.find_local_use(shares_loopback=False) == (reason and f"'users' {reason}")
    assert bool(plan.find_local_use(shares_loopback=True)) == (reason == PATH)


@pytest.mark.parametrize(("place", "is_local"), [("url = 'sqlite:///users.db'", True), ("secret = 'shop'", False)])
@pytest.mark.parametrize("option", ["query = 'SELECT * FROM users'", "cache_s = 60"])
def test_the_tables_of_sql_joins_count(place, is_local, option):
    query = Query(f"""
        CREATE TABLE orders (id BIGINT) WITH (connector = 'kafka', servers = 'kafka:9092');
        CREATE TABLE users (id BIGINT, name TEXT) WITH (connector = 'sql', {place}, {option});
        CREATE TABLE named (name TEXT) WITH (connector = 'kafka', servers = 'kafka:9092');
        INSERT INTO named SELECT name FROM orders JOIN users USING (id);
    """)
    assert bool(query.topology().plan.find_local_use(shares_loopback=False)) == is_local


def test_a_secret_counts_once_a_task_has_read_it():
    values = {
        "FILE": "sqlite:///t.db",
        "CATALOG": "type=sql\nuri=sqlite:///catalog.db",
        "KAFKA": "bootstrap.servers=localhost:9092",
        "SERVER": "postgresql://ann@db/shop",
        "TOKEN": "/9j/4AAQ",
    }
    secrets = Secrets(env={f"RAINBAND_SECRET_{name}": value for name, value in values.items()})
    assert secrets.list_local(shares_loopback=False) == set()
    for name in values:
        secrets.find(name)
    assert secrets.list_local(shares_loopback=True) == {"FILE", "CATALOG"}
    assert secrets.list_local(shares_loopback=False) == {"FILE", "CATALOG", "KAFKA"}


@pytest.mark.parametrize(
    ("hosts", "outcome"),
    [
        (["10.0.0.1", "10.0.0.1"], ""),
        (
            ["127.0.0.1", "127.0.0.2"],
            "it moves by itself, as it names no local file or localhost, unless a secret does",
        ),
        (["10.0.0.1", "10.0.0.2"], "it waits for that host, or for `rainband drain`, because 'out' uses localhost"),
    ],
)
def test_submit_says_what_a_lost_host_means_if_there_are_several(hosts, outcome):
    builder = TopologyBuilder("job")
    builder.set_spout("rows", IterableSpout([{"id": 1}]))
    builder.set_bolt("out", HttpSink("http://localhost/rows")).shuffle_grouping("rows")
    supervisors = [SimpleNamespace(host=host, alive=True) for host in hosts]
    line = describe_lost_host(builder.create_topology().plan, supervisors)
    assert line.removeprefix("if a host is lost: ") == outcome
