"""A worker says what a sink holds: from its destination, or else with the last rows that it has written."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from rainband import LocalCluster, Sink, TopologyBuilder
from rainband.formats import Csv, Json, Lines, Parquet
from rainband.records.questions import AskSinkRows
from rainband.sinks import FileSink, SqlSink
from rainband.sources import IterableSpout
from rainband.worker.reporting import sink_rows
from rainband.worker.reporting.answers import answer_to

FIELDS = ["id", "who", "op"]
CHANGES = [(1, "ann", "insert"), (2, "ben", "insert"), (2**53 + 1, "cy", "insert"), (2, "ben", "delete")]


class Nowhere(Sink):
    def write(self, tups, batch):
        pass


class Unreadable(Nowhere):
    def read_back(self, fields, rows_max):
        raise OSError("no access to postgresql://ann:hunter2@db/shop")


def held(sink, rows, fields=FIELDS, **config):
    builder = TopologyBuilder("held", config)
    builder.set_spout("rows", IterableSpout(rows, outputs=fields))
    builder.set_bolt("sink", sink).global_grouping("rows")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        topology_id = running.summary().topology_id
        ((_, worker),) = cluster.do(lambda engine: list(engine.workers(topology_id)))
        question = AskSinkRows("token", "sink")
        answer = answer_to(question, worker, 0)
        for read in worker.sink_reader.running:
            read.result()
        answer = answer or answer_to(question, worker, 0)
        assert answer_to(question, worker, 0) is None
        return answer


def test_a_table_is_read_back_with_earlier_rows_but_without_deleted_ones_or_foreign_columns(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.executescript("""CREATE TABLE "my people" (id INTEGER PRIMARY KEY, who TEXT, salary INT);
            INSERT INTO "my people" VALUES (0, 'zoe', 9)""")
    options = {"url": f"sqlite:///{tmp_path}/shop.db", "key": ["id"], "delete_if": {"op": "delete"}}
    found = held(SqlSink("my people", owns_table=False, **options), CHANGES)
    assert (found.is_read_back, found.has_more, found.problem) == (True, False, "")
    assert found.rows == ({"id": str(2**53 + 1), "who": "cy"}, {"id": 1, "who": "ann"}, {"id": 0, "who": "zoe"})


def test_of_a_large_table_the_newest_rows_are_read_and_of_a_missing_one_none(tmp_path, monkeypatch):
    monkeypatch.setattr(sink_rows, "SINK_ROWS_MAX", 2)
    found = held(SqlSink("log", url=f"sqlite:///{tmp_path}/shop.db"), CHANGES)
    assert ([row["who"] for row in found.rows], found.has_more) == (["ben", "cy"], True)
    found = held(SqlSink("other", url=f"sqlite:///{tmp_path}/shop.db"), [])
    assert (found.is_read_back, found.rows) == (True, ())


@pytest.mark.parametrize("format", [Json(), Csv(delimiter=";"), Csv(header=False), Parquet(), Lines()])
def test_the_files_of_a_sink_are_read_back_but_no_others(format, tmp_path):
    if isinstance(format, Parquet):
        pytest.importorskip("pyarrow")
    (tmp_path / "zone=x").mkdir()
    (tmp_path / "zone=x" / f"input{format.suffix}").write_text("not of this sink")
    rows = [("a/b", 'say "hi"; go'), (None, "é")]
    found = held(FileSink(tmp_path, format=format, partition_by=["zone"]), rows, ["zone", "text"])
    assert found.is_read_back
    assert sorted([(row["zone"], row["text"]) for row in found.rows], key=str) == rows


def test_masked_fields_stay_hidden_also_inside_stored_json(tmp_path):
    sink, rows = SqlSink("orders", url=f"sqlite:///{tmp_path}/shop.db"), [("4111", {"card": "4222", "n": 1})]
    for one in (sink, Nowhere()):
        found = held(one, rows, ["card", "paid"], **{"topology.tap.mask": ["card"]})
        assert found.rows == ({"card": "***", "paid": {"card": "***", "n": 1}},)


@pytest.mark.parametrize(("sink", "problem"), [(Nowhere(), ""), (Unreadable(), "no access")])
def test_a_sink_that_cannot_be_read_has_its_last_rows(sink, problem):
    found = held(sink, [(n,) for n in range(1200)], ["n"])
    assert [row["n"] for row in found.rows] == list(range(1199, 199, -1))
    assert not found.is_read_back
    assert problem in found.problem
    assert "hunter2" not in found.problem


def test_few_large_rows_are_kept():
    assert 0 < len(held(Nowhere(), [("x" * 500_000 + str(n),) for n in range(20)], ["text"]).rows) < 5
