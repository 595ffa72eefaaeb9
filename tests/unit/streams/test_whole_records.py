"""A field that the first records of a JSON file lack reaches steps and sinks."""

import csv
import json
import sqlite3
from contextlib import closing
from dataclasses import dataclass

import pytest

from rainband import Bolt, LocalCluster, as_model, complete_topology, run_topology
from rainband.formats import Csv
from rainband.sinks import FileSink, SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream

SERVED = {"id": 0, "level": "info"}
FAILED = {"id": 1, "level": "error", "code": 500}
LATER = [FAILED, {"id": 2, "level": "info"}, {"id": 3, "level": "error", "code": 404, "trace": {"at": [1, None]}}]


@dataclass
class Line:
    id: int
    level: str


class Copy(Bolt):
    outputs = ("id", "level")

    def execute(self, tup):
        line = as_model(tup, Line)
        self.emit([line.id, line.level])


def append(path, records):
    with path.open("a") as file:
        file.writelines(json.dumps(record) + "\n" for record in records)


@pytest.fixture
def make_spout(tmp_path):
    """Its fields are guessed before the file gets the `later` records."""

    def make(later=LATER, name="app.jsonl", **options):
        append(path := tmp_path / name, [SERVED])
        spout = FileSpout(path, **options)
        append(path, later)
        return spout

    return make


def read_lines(folder):
    rows = [json.loads(line) for path in folder.glob("[!._]*") for line in path.read_text().splitlines()]
    return sorted(rows, key=lambda row: row["id"])


def run(builder):
    return complete_topology(builder.create_topology(), raise_errors=False)


@pytest.mark.parametrize("copies", [1, 10])
@pytest.mark.parametrize("of", [None, dict])
def test_an_element_is_the_whole_record(make_spout, of, copies):
    lines = StreamBuilder("log").source(make_spout(LATER * copies), of=of)
    assert list(run_stream(lines.map(dict))) == [SERVED, *LATER * copies]


def test_a_record_may_have_only_other_fields_or_other_spellings(make_spout):
    later = [{"event": "start"}, {"id": 1, "Level": "info", "code": None}, {"id": 2, "level": "a", "LEVEL": "b"}]
    assert list(run_stream(StreamBuilder("log").source(make_spout(later)).map(dict)))[1:] == [
        {"id": None, "level": None, "event": "start"},
        {"id": 1, "level": "info", "code": None},
        later[2],
    ]


def test_a_rare_field_can_be_a_key_and_survives_a_keyed_step(make_spout):
    errors = StreamBuilder("log").source(make_spout()).filter(lambda line: "code" in line.keys())
    assert dict(run_stream(errors.key_by("code").count().final())) == {500: 1, 404: 1}
    lines = StreamBuilder("log").source(make_spout(name="other.jsonl"))
    codes = lines.key_by("id").map_with_state(lambda seen, line: (seen, line.get("code")), 0)
    assert list(run_stream(codes)) == [None, 500, None, 404]


def test_both_sides_of_a_join_are_whole(make_spout):
    builder = StreamBuilder("log")
    left, right = [builder.source(make_spout(name=name)).key_by("id") for name in ("a.jsonl", "b.jsonl")]
    pairs = run_stream(left.join(right, within_s=(-60, 60)))
    assert {pair.key: (pair.left.get("code"), pair.right.get("code")) for pair in pairs}[3] == (404, 404)


async def is_wanted(line):
    return True


STEPS = {
    "none": lambda lines: lines,
    "filter": lambda lines: lines.filter(bool),
    "blocking": lambda lines: lines.filter(bool, blocking=True),
    "async": lambda lines: lines.filter(is_wanted),
    "keyed": lambda lines: lines.key_by("id").first(),
    "function": lambda lines: lines.map(lambda line: line),
}


@pytest.mark.parametrize("event_time", [None, "id"])
@pytest.mark.parametrize("step", STEPS)
def test_a_copy_has_all_fields(make_spout, tmp_path, step, event_time):
    builder = StreamBuilder("log")
    STEPS[step](builder.source(make_spout(event_time=event_time))).write(FileSink(tmp_path / "out"), name="out")
    done = run(builder)
    assert read_lines(tmp_path / "out") == [SERVED, *LATER]
    written = run_topology(builder.create_topology(), real=["*"]).written()
    assert sorted(written, key=lambda row: row["id"]) == [SERVED, *LATER]
    assert (done.statistics.dead_letters, list(done.errors())) == (0, [])


def test_a_plain_copy_needs_no_step(make_spout, tmp_path):
    builder = StreamBuilder("log")
    builder.source(make_spout(), name="lines").write(FileSink(tmp_path / "out"), name="out")
    assert set(builder.create_topology().plan.components) == {"lines", "out"}


def test_tables_and_csv_files_get_the_column(make_spout, tmp_path):
    builder = StreamBuilder("log")
    lines = builder.source(make_spout([FAILED, {"id": 1, "level": "fixed"}], metadata=["path"]))
    lines.write(SqlSink("lines", url=f"sqlite:///{tmp_path}/log.db", key=["id"]))
    lines.write(FileSink(tmp_path / "out", format=Csv()))
    run(builder)
    with closing(sqlite3.connect(tmp_path / "log.db")) as database:
        assert "code" in [column[1] for column in database.execute("PRAGMA table_info(lines)")]
    rows = [row for path in tmp_path.glob("out/[!._]*") for row in csv.DictReader(path.read_text().splitlines())]
    assert [(row["code"], row["path"][-9:]) for row in rows if row.get("code")] == [("500", "app.jsonl")]


def test_a_copy_through_a_class_still_keeps_the_rows_that_it_would_cut(make_spout, tmp_path):
    builder = StreamBuilder("log")
    builder.source(make_spout()).to("copy", Copy())
    builder.stream("copy").write(FileSink(tmp_path / "out"))
    assert run(builder).statistics.dead_letters == 2


def test_a_class_beside_a_stream_gets_the_declared_fields(make_spout):
    builder = StreamBuilder("log")
    builder.source(make_spout()).to("copy", Copy())
    done = run(builder)
    assert [tuple(row) for row in done.emitted("copy")] == [(0, "info"), (1, "error"), (2, "info"), (3, "error")]
    assert "left out of every row: 'code'" in str(done.errors())


def test_rows_of_a_test_may_have_other_fields(make_spout):
    lines = StreamBuilder("log").source(make_spout([]), name="lines")
    assert list(run_stream(lines.map(dict), sources={"lines": [FAILED]})) == [FAILED]


@pytest.mark.slow
def test_a_dead_letter_keeps_its_other_fields_through_a_deploy(make_spout, tmp_path):
    spout = make_spout(follow=True)

    def build(check):
        builder = StreamBuilder("log")
        builder.source(spout).filter(check, name="check", max_retries=0).write(FileSink(tmp_path / "out"))
        return builder.create_topology()

    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(lambda line: 1 / (line["id"] - 1)))
        running.wait_running(60)
        cluster.advance(8)
        assert len(running.dead_letters().letters) == 1
        running = cluster.submit(build(lambda line: True), replace=True)
        running.replay_dead_letters()
        cluster.advance(8)
        running.kill()
    assert read_lines(tmp_path / "out") == [SERVED, *LATER]


def test_a_kept_answer_is_found_whether_or_not_the_fields_are_declared(tmp_path):
    (path := tmp_path / "sales.jsonl").write_text('{"item": "tea"}\n')
    (calls := tmp_path / "calls").touch()

    def ask(row):
        with calls.open("a") as file:
            file.write("x")
        return row["item"]

    for options in {"outputs": ["item"]}, {}:
        rows = StreamBuilder("sales").source(FileSpout(path, **options))
        assert run_stream(rows.map(ask, keep_answers=tmp_path / "answers")) == ["tea"]
    assert calls.read_text() == "x"
