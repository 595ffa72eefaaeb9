"""`write` takes its columns from the elements, and its name from the destination."""

import json
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from typing import NotRequired, TypedDict

import pydantic
import pytest

from kit.refusals import refusals_of
from rainband import FailTuple, InvalidTopology, LocalCluster, Sink, Spout, Tumbling, complete_topology, sinks
from rainband.sinks import FileSink, PrintSink, SqlSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder
from rainband.streams.running.writing import automatic_name


@dataclass
class Order:
    item: str
    cents: int


class OrderModel(pydantic.BaseModel):
    item: str
    cents: int


class Sale(TypedDict):
    item: str
    cents: int
    tip: NotRequired[int]


def as_sale(row) -> Sale:
    return Sale(**row)


def as_order(row) -> Order:
    return Order(**row)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def rows():
    return StreamBuilder("shop").source(IterableSpout([{"item": "tea", "cents": 3}]))


def stored(table):
    with closing(sqlite3.connect("shop.db")) as database:
        database.row_factory = sqlite3.Row
        return [dict(row) for row in database.execute(f"SELECT * FROM {table}")]


def printed(stream, capsys, **options):
    stream.write(PrintSink(), **options)
    complete_topology(stream.builder.create_topology())
    return [json.loads(line) for line in capsys.readouterr().out.splitlines()]


@pytest.mark.parametrize(
    "convert", [dict, as_sale, as_order, lambda row: row, lambda row: Order(**row), lambda row: OrderModel(**row)]
)
def test_the_fields_of_an_element_are_its_columns(rows, capsys, convert):
    assert printed(rows.map(convert), capsys) == [{"item": "tea", "cents": 3}]


def test_other_elements_have_the_columns_that_to_gives_them(capsys):
    def numbers():
        return StreamBuilder("numbers").source([1], event_time=float)

    assert printed(numbers(), capsys) == [{"value": 1}]
    assert printed(numbers().key_by(str).count(), capsys) == [{"key": "1", "value": 1}]
    assert printed(numbers().window(Tumbling(5), lateness_s=0).count(), capsys) == [{"value": 1, "start": 0, "end": 5}]
    assert printed(numbers().map(lambda n: (n, 2)), capsys, fields=["a", "b"]) == [{"a": 1, "b": 2}]


def test_merged_rows_keep_their_own_fields(rows, capsys):
    others = rows.builder.source(IterableSpout([{"item": "jam", "tip": 1}]))
    found = printed(rows.merge(others).filter(bool), capsys)
    assert sorted(found, key=lambda row: row["item"]) == [{"item": "jam", "tip": 1}, {"item": "tea", "cents": 3}]


@pytest.mark.slow
def test_dicts_with_other_keys_update_only_their_columns():
    changes = [{"item": "tea", "cents": 3}, *[{"tip": tip, "item": "tea"} for tip in range(600)]]
    builder = StreamBuilder("shop")
    builder.source(changes).write(SqlSink("items", url="sqlite:///shop.db", key=["item"]), parallelism=2)
    complete_topology(builder.create_topology(), burst=1000)
    assert stored("items") == [{"item": "tea", "cents": 3, "tip": 599}]


@pytest.mark.slow
def test_an_element_that_cannot_be_a_row_fails_alone():
    builder = StreamBuilder("shop")
    elements = [{"item": "tea"}, None, {}, {"item": "jam", 1: 2}, {"cents": 3}, {"item": "ham", "": 0}, {"item": "oil"}]
    builder.source(elements).write(SqlSink("items", url="sqlite:///shop.db", key=["item"]))
    completed = complete_topology(builder.create_topology(), raise_errors=False)
    assert (stored("items"), completed.statistics.dead_letters) == ([{"item": "tea"}, {"item": "oil"}], 5)
    assert completed.statistics.components["rows"].executed == len(elements), "none is retried"
    errors = " ".join(error.error for error in completed.errors())
    assert ".drop_none()" in errors
    assert "use str(key)" in errors
    assert "needs the column 'item'" in errors
    assert "a column needs a name" in errors


@pytest.mark.slow
def test_a_key_that_differs_from_a_column_only_in_case_fails_alone():
    for elements in ([{"item": "tea"}, {"Item": "jam"}], [{"ITEM": "ham"}, {"item": "oil"}]):  # new table, old table
        builder = StreamBuilder("shop")
        builder.source(elements).write(SqlSink("items", url="sqlite:///shop.db"))
        completed = complete_topology(builder.create_topology(), raise_errors=False)
        assert completed.statistics.dead_letters == 1
    assert stored("items") == [{"item": "tea"}, {"item": "oil"}]


def test_text_that_its_model_refuses_is_not_retried(capsys):
    class Orders(Spout):
        outputs = ("item", "cents")

        def next_tuple(self):
            for cents in ("3", "many", "5"):
                self.emit(["tea", cents], message_id=cents)
            self.finish()

    builder = StreamBuilder("shop")
    builder.source(Orders(), of=Order).write(PrintSink())
    statistics = complete_topology(builder.create_topology(), raise_errors=False).statistics
    assert [json.loads(line)["cents"] for line in capsys.readouterr().out.splitlines()] == [3, 5]
    assert (statistics.dead_letters, statistics.components["rows"].executed) == (1, 3)


class Picky(Sink):
    def write(self, tups, batch):
        if refused := {tup: "too cheap" for tup in tups if tup["cents"] < 0}:
            raise FailTuple("bad rows", tups=refused)
        print(*[tup["cents"] for tup in tups], sep="\n")


class AsyncPicky(Picky):
    async def write(self, tups, batch):
        super().write(tups, batch)


@pytest.mark.parametrize("sink", [Picky(), AsyncPicky()])
def test_a_row_that_the_sink_refuses_is_a_dead_letter(sink, capsys):
    builder = StreamBuilder("shop")
    builder.source([1, -1, 2]).map(lambda cents: {"cents": cents}).write(sink)
    completed = complete_topology(builder.create_topology(), raise_errors=False)
    assert (capsys.readouterr().out.split(), completed.statistics.dead_letters) == (["1", "2"], 1)


def test_to_keeps_its_one_column_and_says_so(rows, capsys):
    rows.map(dict).to("show", PrintSink())
    rows.map(len).to("lengths", PrintSink())
    (notice,) = complete_topology(rows.builder.create_topology()).errors()
    assert '{"value":{"item":"tea","cents":3}}' in capsys.readouterr().out
    assert "write(sink, name='show')" in notice.error
    assert "fields=" in notice.error


def test_a_name_depends_only_on_the_destination():
    name = automatic_name(SqlSink("orders", url="postgresql://ann:old@db/shop"))
    assert name == "orders-d8769bea"  # running topologies have it
    assert automatic_name(SqlSink("orders", url="postgresql://ann:new@db/shop", key=["id"])) == name
    assert automatic_name(SqlSink("orders", url="postgresql://ann:old@db/archive")) != name
    assert automatic_name(FileSink("out/größe")) != automatic_name(FileSink("old/größe"))
    assert automatic_name(PrintSink()) == "print"


def test_every_sink_of_rainband_says_where_it_writes():
    classes = [getattr(sinks, name) for name in sinks.__all__ if name != "TableSink"]  # which is only a base class
    assert [
        kind for kind in classes if isinstance(kind, type) and issubclass(kind, Sink) and not hasattr(kind, "writes_to")
    ] == []


def test_sinks_that_a_deploy_could_mix_up_need_a_name(rows):
    rows.write(Picky())
    with pytest.raises(InvalidTopology, match="another name with name="):
        rows.write(Picky())
    rows.write(Picky(), name="other")
    for _ in range(2):
        rows.write(FileSink("out"))
    assert len(rows.builder.create_topology().components) == 5


class Table(Sink):
    def __init__(self, table, is_up):
        self.table, self.is_up = table, is_up

    def write(self, tups, batch):
        if not self.is_up:
            raise ConnectionError("down")
        for tup in tups:
            print(self.table, dict(tup))


@pytest.mark.slow
@pytest.mark.parametrize(("before", "after"), [(dict, dict), (dict, as_order), (as_order, dict)])
def test_waiting_rows_reach_their_own_sink_when_a_deploy_reorders_the_sinks(capsys, before, after):
    def topology(items, convert, is_up):
        builder = StreamBuilder("shop")
        rows = builder.source(IterableSpout([{"item": "tea", "cents": 3}, {"item": "jam", "cents": 4}]))
        for item in items:
            rows.filter(lambda row, item=item: item in row).map(convert).write(Table(item, is_up))
        return builder.create_topology()

    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(topology(["tea", "jam"], before, is_up=False))
        cluster.advance(5)
        cluster.submit(topology(["jam", "tea"], after, is_up=True), replace=True)
        cluster.advance(30)
    written = sorted(capsys.readouterr().out.splitlines())
    assert written == ["jam {'item': 'jam', 'cents': 4}", "tea {'item': 'tea', 'cents': 3}"]


def count_refusals(fields, early_s=None):
    views = StreamBuilder("views").source([{"page": "home", "at": 61}], event_time="at").key_by("page")
    counts = views.window(Tumbling(60), lateness_s=0, early_s=early_s).count()
    counts.filter(bool).write(PrintSink(), fields=fields.split(), name="out")
    return refusals_of(counts.builder.create_topology())


@pytest.mark.parametrize(
    ("fields", "early_s", "text"),
    [
        ("key start end views", None, "the column 'start' gets the window's value, not its start"),
        ("page window_start window_end views", None, "the column 'window_start' gets the window's value"),
        ("endTime page views since", None, "the column 'endTime' gets the window's key, not its end"),
        ("page views end start is_final", 1, "the column 'start' gets the window's end"),
    ],
)
def test_fields_that_misname_the_times_of_a_window_are_refused(fields, early_s, text):
    (problem,) = count_refusals(fields, early_s)
    assert problem.startswith("'out': ")
    assert text in problem


@pytest.mark.parametrize(
    "fields",
    [
        "page views start end",
        "start end key value",
        "end value",
        "page spend since until",
        "k end_sum a end",
        "start_station trips since until",
        "account end_balance day next_day",
        "symbol start_price minute minute_end",
    ],
)
def test_fields_that_fit_a_window_are_accepted(fields):
    assert count_refusals(fields) == []
