"""SqlSink finds out that it cannot write before it deletes or alters anything."""

import sqlite3
from contextlib import closing
from typing import TypedDict

import pytest

from rainband import LocalCluster, ReliableSpout
from rainband.sinks import SqlSink
from rainband.streams import StreamBuilder

pytestmark = pytest.mark.slow

OLD = [("east", 1), ("west", 2)]
ROWS = []
END = object()


class Rows(ReliableSpout):
    """Emits what the test appends to ROWS, until END."""

    outputs = ("text",)
    at = 0

    def next_tuple(self):
        if ROWS[self.at : self.at + 1] == [END]:
            self.finish()
        elif self.at < len(ROWS):
            self.emit([ROWS[self.at]], message_id=self.at)
            self.at += 1

    def position(self):
        return self.at

    def seek(self, position):
        self.at = position


class Item(TypedDict):
    item: str


def as_item(row) -> Item:
    return {"item": row["text"]}


def as_shop(row):
    return {"shop": row["text"], "n": len(row["text"])}


def as_dict(row):
    return {"item": row["text"]}


def run(*statements):
    with closing(sqlite3.connect("out.db", autocommit=True)) as database:
        return [sorted(database.execute(statement)) for statement in statements][-1]


def read_table():
    return run("SELECT * FROM totals")


def build(*converters, tasks=1, **options):
    builder = StreamBuilder("job")
    rows = builder.source(Rows(), name="rows")
    for at, convert in enumerate(converters):
        sink = SqlSink("totals", url="sqlite:///out.db", **({"owns_table": True} | options if at == 0 else {}))
        rows.map(convert, name=f"convert{at}").write(sink, name=f"sink{at}", parallelism=tasks)
    return builder.create_topology()


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ROWS.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def fill_by_another_job(key=()):
    with LocalCluster(virtual_clock=True) as cluster:
        builder = StreamBuilder("other")
        builder.source([{"shop": shop, "n": n} for shop, n in OLD]).write(
            SqlSink("totals", url="sqlite:///out.db", key=key)
        )
        cluster.submit(builder.create_topology()).wait_drained(30)


def fill_by_hand(more=""):
    run(
        f"CREATE TABLE totals (shop TEXT NOT NULL, n INT{more})",
        f"INSERT INTO totals (shop, n) VALUES {str(OLD)[1:-1]}",
    )


@pytest.mark.parametrize(("convert", "tasks"), [(as_item, 1), (as_dict, 1), (as_dict, 3)])
@pytest.mark.parametrize(
    ("fill", "options", "problem"),
    [
        (fill_by_another_job, {}, "of which this sink writes none"),
        (fill_by_another_job, {"owns_table": None}, "of which this sink writes none"),
        (lambda: fill_by_another_job(["shop"]), {"key": ["item"]}, "left as it is"),
        (fill_by_hand, {}, "has no column 'item'"),
        (lambda: fill_by_hand(", item TEXT"), {}, "needs a value for 'shop'"),
    ],
)
def test_a_table_that_cannot_take_the_rows_is_left_alone(cluster, convert, tasks, fill, options, problem):
    fill()
    before = read_table()
    ROWS.extend(["tea", END])
    running = cluster.submit(build(convert, tasks=tasks, **options))
    cluster.advance(5)
    assert read_table() == before
    assert any(problem in record.error for record in running.errors())


def test_a_trigger_may_supply_a_required_column(cluster):
    fill_by_hand(", item TEXT")
    run("""CREATE TRIGGER fill BEFORE INSERT ON totals WHEN new.shop IS NULL BEGIN
        INSERT INTO totals VALUES ('any', 0, new.item); SELECT RAISE(IGNORE); END""")
    ROWS.extend(["tea", END])
    cluster.submit(build(as_item)).wait_drained(30)
    assert read_table() == [("any", 0, "tea")]


@pytest.mark.parametrize("tasks", [1, 3])
@pytest.mark.parametrize("delivery", ["exactly-once", "at-least-once"])
@pytest.mark.parametrize("rows", [[], ["york"]])
def test_each_run_of_dicts_empties_the_table_also_without_rows(cluster, tasks, delivery, rows):
    fill_by_another_job()
    topology = build(as_shop, tasks=tasks).with_config({"topology.sink.delivery": delivery})
    for texts in ["leeds"], rows:
        ROWS[:] = [*texts, END]
        running = cluster.submit(topology)
        running.wait_drained(30)
        assert read_table() == [(text, len(text)) for text in texts]
        running.kill(drop_state=True)


@pytest.mark.parametrize("operation", ["crash", "deploy", "rescale"])
def test_the_table_is_emptied_once_whatever_happens_before_the_first_rows(cluster, operation):
    fill_by_another_job()
    running = cluster.submit(build(as_shop, tasks=2))
    expected, written = OLD, []
    for step, shop in enumerate(["york", "leeds", "hull", "bath", "ely"]):
        cluster.advance(3)
        assert read_table() == expected
        if step < 2 and operation == "crash":
            cluster.kill_worker("sink0")
        elif step < 2:
            running = cluster.submit(build(as_shop, tasks=2 if operation == "deploy" else 3 + step), replace=True)
        cluster.advance(10)
        ROWS.append(shop)
        expected = written = sorted([*written, (shop, len(shop))])
    ROWS.append(END)
    running.wait_drained(30)
    assert read_table() == expected


def test_a_shared_table_is_emptied_before_any_sink_writes(cluster):
    fill_by_another_job()
    cluster.submit(build(as_shop, as_shop))
    cluster.advance(3)
    assert read_table() == []
