"""`enrich` and `EnrichBolt`, over functions and SQLite."""

import asyncio
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from uuid import UUID

import numpy as np
import pytest

from kit.key_types import check_key_types
from kit.queries import Collect, append, cluster_to_kill_in, written
from rainband import InvalidTopology, Tumbling, UsageError, run_bolt
from rainband.sources import FileSpout, IterableSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.tables import EnrichBolt, RedisTable, SqlTable, TableUnavailable
from rainband.tables.cache import Cache

ASKED, DOWN = [], []


@dataclass
class Customer:
    name: str
    since: date


@pytest.fixture(autouse=True)
def forget():
    ASKED.clear()
    DOWN.clear()


@pytest.fixture
def url(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.executescript("""
            CREATE TABLE customers (id INTEGER PRIMARY KEY, name TEXT, since DATE);
            INSERT INTO customers VALUES (1, 'ann', '2024-03-01'), (2, 'ben', 'soon'), (3, 'ben', '2024-03-02')""")
    return f"sqlite:///{tmp_path}/shop.db"


def squares(keys):
    ASKED.append(keys)
    if DOWN:
        raise DOWN[0]
    return {key: 1 // (key - 13) * 0 + key * key for key in keys if key}


def enriched(keys, table, **options):
    return run_stream(StreamBuilder("test").source(keys).enrich(table, lambda key: key), **options)


def test_the_cache_is_bounded_expires_and_knows_missing_keys():
    cache = Cache(squares, cache_s=10, cache_rows=2)
    assert cache.rows([0, 2, None, 2], 0) == {0: None, 2: 4, None: None}
    for keys, now in [([0], 1), ([3], 2), ([0, 2], 3), ([0], 10)]:
        cache.rows(keys, now)
    assert (ASKED, len(cache.entries)) == ([[0, 2], [3], [2], [0]], 2)


def test_one_call_serves_a_batch_and_a_window_follows():
    builder = StreamBuilder("test")
    rows = builder.source(IterableSpout([(n % 3, n) for n in range(40)], outputs=["k", "at"], event_time="at"))
    sums = rows.enrich(squares, on="k").key_by(lambda row: row.left["k"]).window(Tumbling(20), 0)
    found = run_stream(sums.sum(lambda row: row.right or 0), burst=40)
    assert sorted([(one.start, one.value) for one in found]) == [(0, 0), (0, 7), (0, 24), (20, 0), (20, 6), (20, 28)]
    assert ASKED == [[0, 1, 2]]


def test_an_async_object_keeps_its_loop_between_calls():
    class Service:
        async def prepare(self, context):
            self.loop = asyncio.get_running_loop()

        async def __call__(self, keys):
            return dict.fromkeys(keys, self.loop is asyncio.get_running_loop())

    assert enriched([1, 2], Service()) == [(1, 1, True), (2, 2, True)]


def test_keys_take_the_type_of_their_column(url):
    found = enriched(["1", 1.0, "x", 2**70, 9, None], SqlTable("customers", key="ID", url=url, columns=["name"]))
    assert [row.right for row in found] == [{"name": "ann"}] * 2 + [None] * 4
    table = SqlTable("main.customers", key=["name", "since"], url=url, columns=["id"])
    assert [row.right for row in enriched([("ben", date(2024, 3, 2)), ("ben", None)], table)] == [{"id": 3}, None]


@pytest.mark.slow
def test_each_key_type_of_sqlite(url):
    noon, one = datetime(2024, 3, 1, 12, tzinfo=UTC), UUID(int=171)
    noons = [noon, noon.replace(tzinfo=None), "2024-03-01T13:00+01:00", np.datetime64("2024-03-01T12", "ns")]
    times = ["datetime('2024-03-01 12:00')", "'2024-03-01T12:00:00.000Z'", "'2024-03-01 12:00:00.000000'", "1709294400"]
    check_key_types(
        url,
        *[("DATETIME", stored, noons, [noon.replace(second=1), "x"]) for stored in times],
        ("TIMESTAMP", "'2024-03-01T13:00:00+01:00'", ["2024-03-01T13:00:00+01:00"], ["2024-03-01T13:00:00"]),
        ("TEXT", times[0], [noon, "2024-03-01 12:00:00"], [noon.date(), "2024-03-01 12:00"]),
        ("INTEGER", times[3], [noon, 1709294400], [noon.date()]),
        ("DATE", "'2024-03-01'", [noon.date(), "2024-03-01", datetime(2024, 3, 1)], [noon]),
        ("TIME", "'12:30:00'", [time(12, 30), "12:30"], [time(12)]),
        *[("UUID", stored, [one, str(one)], [UUID(int=1), "x"]) for stored in (f"'{one}'", f"X'{one.hex}'")],
        ("CHAR(32)", f"'{one.hex}'", [one, one.hex], [UUID(int=1)]),
        ("STRING", "'ann'", ["ann"], ["ANN", 0]),
        ("TEXT COLLATE NOCASE", "'ann'", ["ann"], ["ANN", "\ud800"]),
        ("CHAR(4)", "'ab '", ["ab "], ["ab"]),
        ("INT", "1", [1, "1", True, np.int64(1)], [1.5, 2**70]),
        ("", "17", [17, "17", 17.0], ["017", 2**70]),
        ("", "'17'", [17, "17"], [18]),
        ("REAL", "0.1", [0.1, "0.1", Decimal("0.1")], [0.2]),
        ("DECIMAL(5, 2)", "1.5", [1.5, "1.50", Decimal("1.50")], [Decimal("1.501"), "x"]),
        ("BOOLEAN", "TRUE", [True, "true"], [False]),
        ("BLOB", "X'00ff'", [b"\0\xff"], [b"\0", (1,)]),
    )


@pytest.mark.parametrize(
    ("key", "keys", "reason"),
    [("id", [2, 1], "the row 2 of customers: field 'since'"), ("name", ["ben", "ann"], "several")],
)
def test_a_row_that_is_of_no_use_makes_dead_letters(url, caplog, key, keys, reason):
    found = enriched(keys, SqlTable("customers", key=key, url=url, of=Customer), burst=2)
    assert [row.right for row in found] == [Customer("ann", date(2024, 3, 1))]
    assert reason in caplog.text


@pytest.mark.parametrize("name", ["OperationalError", "ConnectError", "ReadTimeout"])
def test_a_client_with_exceptions_of_its_own_may_be_down_from_the_start(name):
    def customers(keys):
        raise RuntimeError("no customers") from type(name, (Exception,), {})()

    with pytest.raises(TableUnavailable, match="customers is not responding"):
        run_stream(StreamBuilder("down").source([1]).enrich(customers, on=int))


def test_a_key_for_which_a_function_raises_is_given_up_alone():
    assert [row.right for row in enriched([1, 13, 2], squares, raise_errors=False, burst=3)] == [1, 4]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"name": "clients"}, "clients at sqlite.* does not exist"),
        ({"key": "number"}, "no column 'number'"),
        ({"url": "sqlite:///none.db"}, "no such file"),
    ],
)
def test_a_wrong_table_is_named(url, tmp_path, monkeypatch, change, message):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(TableUnavailable, match=message):
        enriched([1], SqlTable(**{"name": "customers", "key": "id", "url": url, **change}))


def test_wrong_arguments_are_refused():
    rows = StreamBuilder("test").source([Customer("ann", date.min)])
    for table, on, cache_s, message in [
        (squares, "id", 1, "fields"),
        (squares, "name", "1m", "cache_s"),
        ({}, "name", 1, "SqlTable"),
        (rows, "name", 1, "latest_join"),
    ]:
        with pytest.raises(InvalidTopology, match=message):
            rows.enrich(table, on, cache_s=cache_s)
    with pytest.raises(UsageError, match="customers:17"):
        RedisTable("customers:*", url="redis://localhost")
    with pytest.raises(UsageError, match="on= refers to 'n'"):
        run_bolt(EnrichBolt(squares, on="n"), [[2]], fields=["k"])


def test_lookup_points_to_enrich(url):
    with pytest.raises(InvalidTopology, match=r"write stream\.enrich"):
        StreamBuilder("mistaken").source([1]).key_by(int).asof_join(SqlTable("customers", key="id", url=url))


def test_a_bolt_emits_like_a_stream_or_what_its_subclass_says():
    class Squares(EnrichBolt):
        outputs, table, on = ("square",), staticmethod(squares), "k"

        def match(self, tup, row):
            self.emit([row])

    assert run_bolt(EnrichBolt(squares, on="k"), [[2]], fields=["k"]) == [(2, {"k": 2}, 4)]
    assert run_bolt(Squares(), [[2], [0]], fields=["k"]) == [(4,), (None,)]


@pytest.mark.slow
@pytest.mark.parametrize("error", [ConnectionError("refused"), RuntimeError("refused")])
def test_rows_wait_in_order_through_an_outage_and_a_kill(tmp_path, error):
    def send(numbers):
        append(tmp_path / "in.jsonl", [{"k": number % 3, "n": number} for number in numbers])
        cluster.advance(3)

    (tmp_path / "in.jsonl").touch()
    builder = StreamBuilder("test")
    builder.set_spout("rows", FileSpout(tmp_path / "in.jsonl", outputs=["k", "n"], follow=True))
    builder.set_bolt("enrich", EnrichBolt(squares, on="k", cache_s=2)).shuffle_grouping("rows")
    builder.set_bolt("sink", Collect()).global_grouping("enrich")
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(builder.create_topology())
        send(range(3))
        DOWN.append(error)
        send(range(3, 6))
        cluster.advance(60)
        health = running.statistics().health
        assert (health.verdict.value, "squares is not responding" in health.findings[0].text) == ("failing", True)
        DOWN.clear()
        send(range(6, 9))
        cluster.kill_worker()
        send(range(9, 12))
        cluster.advance(5)
        assert [(left["n"], right) for _, left, right in written()] == [(n, (n % 3) ** 2 or None) for n in range(12)]
        assert running.statistics().health.verdict.value != "failing"
