"""`run_topology` opens no sink, and reads no external system unless the test allows it."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass

import pytest

from rainband import InvalidTopology, ReliableSpout, TopologyBuilder, UsageError, complete_topology, run_topology
from rainband.sinks import HttpSink, SqlSink
from rainband.sources import FileSpout, IterableSpout, KafkaSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder, run_stream
from rainband.tables import EnrichBolt, RedisTable, SqlTable
from rainband.testing.completion import describe_destination


@dataclass
class Customer:
    id: int
    home: str


def shop(sink, table=None):
    builder = StreamBuilder("shop")
    orders = builder.source(KafkaSpout("orders", servers="", outputs=["customer", "cents"]), name="orders")
    if table is not None:
        orders.enrich(table, on="customer", name="customers").map(lambda pair: pair.right, name="found").print()
    totals = orders.key_by("customer").sum("cents", name="sum")
    totals.write(sink, fields=["customer", "cents"], name="store", parallelism=2)
    return builder.create_topology()


def unreachable():
    return SqlSink("totals", secret="missing", key=["customer"])


def test_sinks_only_record_their_rows(tmp_path):
    sink = SqlSink("totals", url=f"sqlite:///{tmp_path}/shop.db", key=["customer"], owns_table=True)
    result = run_topology(shop(sink), {"orders": [[1, 300], [2, 50], [1, 200]]})
    assert [row["cents"] for row in result.written("store") if row["customer"] == 1] == [300, 500]
    assert len(result.written()) == 3
    assert list(tmp_path.iterdir()) == []
    with pytest.raises(UsageError, match=r"no sink 'sum'.*\['store'\]"):
        result.written("sum")


def test_dicts_are_recorded_with_their_own_columns():
    builder = StreamBuilder("shop")
    builder.source([1, 2]).map(lambda n: {"customer": n, f"extra{n}": True}).write(unreachable())
    written = run_topology(builder.create_topology()).written()
    assert written == [{"customer": 1, "extra1": True}, {"customer": 2, "extra2": True}]


@pytest.mark.slow
def test_complete_topology_names_the_destination_and_writes(tmp_path, caplog):
    url = f"sqlite:///{tmp_path}/shop.db"
    complete_topology(shop(SqlSink("totals", url=url, key=["customer"])), {"orders": [[1, 300]]})
    assert f"the sink 'store' really writes to SqlSink(totals, SQL, {url})" in caplog.messages[0]
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        assert database.execute("SELECT customer, cents FROM totals").fetchall() == [(1, 300)]


def test_a_destination_shows_no_credentials():
    sinks = SqlSink("totals", url="postgresql://shop:Sesame@db/shop"), HttpSink("https://hooks.example/T1/Sesame")
    described = list(map(describe_destination, sinks))
    assert "db/shop" in described[0]
    assert "hooks.example" in described[1]
    assert "Sesame" not in str(described)


def test_every_external_input_is_refused_by_name():
    with pytest.raises(InvalidTopology) as refused:
        run_topology(shop(unreachable(), SqlTable("customers", key="id", secret="missing")))
    assert sorted(problem.partition(" reads")[0] for problem in refused.value.problems) == [
        "the source 'orders'",
        "the table 'customers'",
    ]


class Queue(ReliableSpout):
    outputs = ("n",)

    def reads_from(self):
        return {"queue": "jobs"}

    def next_tuple(self):
        self.emit([1], message_id=1)
        self.finish()


def test_real_allows_a_source(tmp_path):
    (tmp_path / "rows.jsonl").write_text('{"n": 2}\n')
    builder = TopologyBuilder("job")
    builder.set_spout("queue", Queue())
    builder.set_spout("file", FileSpout(str(tmp_path / "rows.jsonl"), outputs=["n"]))
    with pytest.raises(InvalidTopology, match="the source 'queue' reads an external system"):
        run_topology(builder.create_topology(), real=["file"])
    result = run_topology(builder.create_topology(), real=["file", "queue"])
    assert (result.emitted("queue"), result.emitted("file")) == ([(1,)], [(2,)])


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"real": ["store"]}, "'store' is a sink, and run_topology never opens one"),
        ({"real": "order"}, "real: there is no spout or table 'order'. Did you mean 'orders'"),
        ({"sources": {"sum": []}}, "sources: there is no spout or table 'sum'"),
        ({"sources": {"orders": [], "customers": [{"home": "de"}]}}, r"row 0 lacks the key columns \['id'\]"),
        ({"sources": {"orders": [], "customers": [[1, "de"]]}}, "Pass a dict or a model"),
    ],
)
def test_mistakes_are_explained(options, problem):
    with pytest.raises(InvalidTopology, match=problem):
        run_topology(shop(unreachable(), SqlTable("customers", key="id", secret="missing")), **options)


def real_function(keys):
    raise AssertionError("the real service was asked")


@pytest.mark.parametrize(
    ("table", "rows", "expected"),
    [
        (SqlTable("c", key="id", secret="db"), [Customer(1, "de")], {"id": 1, "home": "de"}),
        (SqlTable("c", key="id", secret="db", columns=["home"]), [{"id": 1, "home": "de"}], {"home": "de"}),
        (RedisTable("c", secret="db", of=Customer), {1: {"id": "1", "home": "de"}}, Customer(1, "de")),
        (real_function, {1: "de"}, "de"),
    ],
    ids=["model", "columns", "redis", "function"],
)
def test_rows_replace_a_lookup_table(table, rows, expected, tmp_path):
    orders = StreamBuilder("shop").source([{"customer": 1}, {"customer": 2}])
    orders.enrich(real_function, on="customer", name="unused")
    enriched = orders.enrich(table, on="customer", name="customers", keep_answers=tmp_path / "answers")
    assert [pair.right for pair in run_stream(enriched, {"customers": rows, "unused": {}})] == [expected, None]
    assert list(tmp_path.iterdir()) == []


def test_each_task_of_an_enrich_bolt_gets_the_rows_of_an_iterator():
    builder = TopologyBuilder("job")
    builder.set_spout("orders", IterableSpout([(n, "eu") for n in range(4)], outputs=["id", "region"]))
    bolt = EnrichBolt(SqlTable("c", key=["id", "region"], secret="db"), on=["id", "region"])
    builder.set_bolt("customers", bolt, parallelism=2).shuffle_grouping("orders")
    result = run_topology(builder.create_topology(), {"customers": ({"id": n, "region": "eu"} for n in range(4))})
    assert sorted(right["id"] for _, _, right in result.emitted("customers")) == [0, 1, 2, 3]


SCRIPT = """
CREATE TABLE orders (customer INT, item TEXT, cents INT) WITH (connector = 'kafka', servers = '127.0.0.1:1');
CREATE TABLE customers (id INT PRIMARY KEY, home TEXT) WITH (connector = 'sql', secret = 'missing', cache_s = 60);
CREATE TABLE items (name TEXT, kind TEXT) WITH (connector = 'file', path = '/missing/items.csv', check = false);
CREATE TABLE sales (home TEXT, kind TEXT, cents INT) WITH (connector = 'sql', secret = 'missing');
INSERT INTO sales SELECT home, kind, cents FROM orders JOIN customers ON id = customer JOIN items ON name = item;
"""


@pytest.mark.slow
def test_the_tables_of_a_query_are_refused_or_replaced():
    topology = Query(SCRIPT).topology()
    with pytest.raises(InvalidTopology) as refused:
        run_topology(topology)
    assert sorted(problem.split("'")[1] for problem in refused.value.problems) == ["customers", "items", "orders"]
    tables = {
        "orders": [{"customer": 1, "item": "tea", "cents": 300}, {"customer": 2, "item": "tea", "cents": 1}],
        "customers": [{"id": 1, "home": "de"}],
        "items": [{"name": "tea", "kind": "drink"}],
    }
    assert run_topology(topology, tables).written() == [{"home": "de", "kind": "drink", "cents": 300}]


CHANGES = """
CREATE TABLE orders (id INT PRIMARY KEY, cents INT) WITH (%s);
CREATE TABLE copy (id INT PRIMARY KEY, cents INT) WITH (connector = 'sql', url = 'postgresql://127.0.0.1:1/b');
INSERT INTO copy SELECT id, cents FROM orders;
"""
CAPTURE = "connector = 'postgres-changes', url = 'postgresql://127.0.0.1:1/a'"
DEBEZIUM = "connector = 'kafka', servers = '127.0.0.1:1', format = 'debezium', delete_if = {'op': 'delete'}"


@pytest.mark.slow
@pytest.mark.parametrize("options", [CAPTURE, DEBEZIUM], ids=["capture", "debezium"])
def test_rows_replace_an_updating_table(options):
    rows = [{"id": 1, "cents": 5}, {"id": 2, "cents": 6}, {"id": 1, "cents": 7}, {"id": 2, "op": "delete"}]
    written = run_topology(Query(CHANGES % options).topology(), {"orders": rows}).written()
    last = {row["id"]: row for row in written}.values()
    assert [(row["id"], row["cents"]) for row in last if "delete" not in row.values()] == [(1, 7)]


@pytest.mark.slow
def test_a_transactional_script_says_why_rows_cannot_replace_its_tables():
    topology = Query("SET consistency = 'transaction';" + CHANGES % CAPTURE).topology()
    with pytest.raises(InvalidTopology, match="the table 'orders' reads an external system"):
        run_topology(topology)
    with pytest.raises(InvalidTopology, match="without SET consistency"):
        run_topology(topology, {"orders": []})
