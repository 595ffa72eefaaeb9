"""FileSink and PrintSink: formats, partitions, and rolling through failures."""

import asyncio
import contextlib
import csv
import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import count

import numpy as np
import pandas as pd
import polars as pl
import pydantic
import pytest
from hypothesis import given, settings
from pyarrow import parquet

from kit.sinks import BATCHES, FAULTS_S, Colour, Item, prepared, reads_back, tuples, write_values, writing
from rainband import (
    Batch,
    InvalidTopology,
    LocalCluster,
    ReliableSpout,
    Sink,
    TopologyBuilder,
    Tuple,
    UsageError,
    run_bolt,
)
from rainband.connectors.files.sink.earlier_batches import name_former_folder
from rainband.connectors.files.sink.folders import LocalFolder
from rainband.connectors.files.sink.staging import Stage, staged_in
from rainband.formats import Csv, Json, Lines, MessageEncoder, Parquet, Raw
from rainband.sinks import FileSink, PrintSink
from rainband.testing import check_sink

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)
FORMATS = [Json(), Csv(escape_formulas=False), Parquet()]


def files(folder):
    return sorted(path for path in folder.rglob("[!.]*") if path.is_file())


def rows_in(folder):
    rows = []
    for path in files(folder):
        if path.suffix == ".parquet":
            rows += [tuple(row.values()) for row in parquet.ParquetFile(path).read().to_pylist()]
        elif path.suffix == ".csv":  # Polars tells empty text from None
            rows += [(int(number), text) for number, text in pl.read_csv(path, infer_schema_length=0).rows()]
        else:
            rows += [tuple(json.loads(line).values()) for line in path.read_text().splitlines()]
    return rows


@pytest.mark.parametrize("format", FORMATS)
@pytest.mark.parametrize("rolling", [{}, {"roll_s": 60}, {"roll_bytes": 1}])
def test_it_conforms(tmp_path, format, rolling):
    sink, texts = FileSink(tmp_path, format=format, **rolling), [" tea ", "NULL", "", None, "a\r\nb", "a\0b", "\ud83d"]
    check_sink(sink, lambda: rows_in(tmp_path), refused=np.complex64(1), values=texts, faults_s=0)


@pytest.mark.slow
@pytest.mark.parametrize("rolling", [{}, {"roll_s": 60}, {"roll_bytes": 1}])
def test_neither_a_death_nor_its_former_process_repeats_a_row(tmp_path, rolling):
    notes = check_sink(FileSink(tmp_path, **rolling), lambda: rows_in(tmp_path), faults_s=FAULTS_S)
    assert [note for note in notes if "raise faults_s" not in note] == []


def test_a_former_process_cannot_put_its_ledger_back(tmp_path):
    former, successor = FileSink(tmp_path, roll_s=60), FileSink(tmp_path, roll_s=60)
    former.write(tuples("n", [[1]]), "w-1")
    ledger = tmp_path / ".staged" / ".w.ledger"
    unfinished = json.dumps({**json.loads(ledger.read_text()), "rolling": [1]})
    for number in (1, 2, 1, 2, 3):
        successor.write(tuples("n", [[number]]), f"w-{number}")
        successor.publish_staged()
        ledger.write_text(unfinished)
    assert sorted(rows_in(tmp_path)) == [(1,), (2,), (3,)]
    assert len(list(ledger.parent.iterdir())) == 2


def test_the_check_finds_a_sink_that_remembers_batches_only_in_memory(tmp_path):
    class Forgetful(Sink):
        last = 0

        def write(self, tups, batch):
            if batch.number > self.last:
                FileSink(tmp_path).write(tups, f"{id(self)}{batch}")
                self.last = batch.number

    with pytest.raises(AssertionError, match=r"a new process repeated.*too many.*\(0, 'tea'\)"):
        check_sink(Forgetful(), lambda: rows_in(tmp_path))


@pytest.mark.slow
@pytest.mark.parametrize("format", FORMATS)
@settings(max_examples=40, deadline=None, derandomize=True)
@given(batches=BATCHES)
def test_any_value_reads_back_or_is_refused(tmp_path_factory, format, batches):
    folder = tmp_path_factory.mktemp("values")
    kept = write_values(FileSink(folder, format=format, roll_s=60), batches)
    found = rows_in(folder)
    assert sorted(number for number, _ in found) == list(kept)
    assert all(reads_back(value, kept[number]) for number, value in found), found


class Account(pydantic.BaseModel):
    since: datetime
    password: str = pydantic.Field("secret", exclude=True)


@pytest.mark.parametrize(
    ("value", "times", "written"),
    [
        (np.arange(2000), None, list(range(2000))),
        ([np.int64(3), np.False_, Colour.RED, b"\xff", pd.NaT, np.nan], None, [3, False, "red", "/w==", None, "nan"]),
        (Item("tea", Decimal("1.10")), None, {"name": "tea", "price": "1.10"}),
        (Account(since=NOON), "iso", {"since": "2026-03-01T12:00:00Z"}),
        (pd.DataFrame({"k": ["a"], "n": [1], "x": [0.5]}).set_index("k"), None, [{"k": "a", "n": 1, "x": 0.5}]),
        (pl.DataFrame({"n": [1]}), None, [{"n": 1}]),
        (pl.Series([1]).cast(pl.Datetime("ns")), None, ["1970-01-01 00:00:00.000000001"]),
        (NOON, None, "2026-03-01 12:00:00+00:00"),
        (NOON, "iso", "2026-03-01T12:00:00Z"),
        ([NOON, NOON + timedelta(microseconds=500)], "ms", [1772366400000, 1772366400000.5]),
        (pd.Timestamp(NOON) + pd.Timedelta(1), "iso", "2026-03-01T12:00:00.000000001Z"),
    ],
)
def test_the_form_of_values_in_json(value, times, written):
    (message,) = MessageEncoder(Json(times=times)).encode(tuples("it", [[value]]))
    assert json.loads(message) == {"it": written}


def test_formulas_are_escaped_and_numbers_are_not(tmp_path):
    write_values(FileSink(tmp_path, format=Csv()), [["=1+1", " @a", "-2+3", "-5", -5, Decimal("-1.5")]])
    cells = [row["value"] for row in csv.DictReader(files(tmp_path)[0].read_text().splitlines())]
    assert cells == ["'=1+1", "' @a", "'-2+3", "-5", "-5", "-1.5"]


def test_lines_and_raw_write_one_field(tmp_path):
    with writing(FileSink(tmp_path / "lines", format=Lines())) as write:
        assert list(write("line", [["a"], ["b\nc"], ["d"]])) == ["b\nc"]
        with pytest.raises(UsageError, match="writes one field"):
            write("a b", [[1, 2]])
    with writing(FileSink(tmp_path / "raw", format=Raw(), roll_s=9)) as write:
        assert list(write("data", [[b"\0"], [5], [b"\n"]])) == [5]
    assert [path.read_bytes() for path in files(tmp_path)] == [b"a\nd\n", b"\0", b"\n"]


@dataclass
class Trip:
    zone: str
    fare: float | None
    start: datetime


def test_partitions_stay_inside_and_read_as_one_table(tmp_path):
    zones = ["../../up", "/etc", "..", "a b%2F"]
    with writing(FileSink(tmp_path / "lake", format=Parquet(), of=Trip, partition_by=["zone"], roll_s=9)) as write:
        for fare in None, 3, 2.5:
            assert write("zone fare start", [[zone, fare, NOON.timestamp()] for zone in zones]) == {}
        assert len(write("zone fare start", [["x" * 300, 1, NOON], ["a", "free", NOON]])) == 2
    assert [path.parent.parent for path in files(tmp_path)] == [tmp_path / "lake"] * 4
    found = {tuple(row.values()) for row in parquet.read_table(tmp_path / "lake").to_pylist()}
    assert found == {(fare, NOON, zone) for fare in (None, 3, 2.5) for zone in zones}


def partitions_in(folder):
    return sorted(path.parent.name for path in files(folder))


def test_partitions_are_named_as_spark_reads_them(tmp_path):
    with writing(FileSink(tmp_path, partition_by=["city"])) as write:
        assert write("city", [["München"], ["é/%"], [""]]) == {}
    assert partitions_in(tmp_path) == ["city=München", "city=__HIVE_DEFAULT_PARTITION__", "city=é%2F%25"]


def test_a_batch_that_an_earlier_release_began_keeps_its_folders(tmp_path, monkeypatch):
    rows = tuples("city", [["München"], [""]])
    with monkeypatch.context() as earlier:
        earlier.setattr("rainband.connectors.files.sink.name_folder", name_former_folder)
        prepared(FileSink(tmp_path, partition_by=["city"])).write(rows, Batch("shop-1-sink-1-1"))
    assert partitions_in(tmp_path) == ["city=", "city=M%C3%BCnchen"]
    deployed = prepared(FileSink(tmp_path, partition_by=["city"]))
    deployed.write(rows, Batch("shop-1-sink-1-1"))
    assert partitions_in(tmp_path) == ["city=", "city=M%C3%BCnchen"]
    deployed.write(rows[:1], Batch("shop-2-sink-1-1"))
    assert partitions_in(tmp_path) == ["city=", "city=M%C3%BCnchen", "city=München"]


@dataclass
class Visit:
    id: int
    coupon: str


def make_visits(stream_of_last="default"):
    rows = [{"id": 1, "zone": "a", "ref": "ad"}, {"id": 2, "zone": "a"}, {"id": 3, "coupon": "X", "zone": "a"}]
    streams = ["default", "default", stream_of_last]
    return [Tuple.of(list(row.values()), list(row), "in", stream) for row, stream in zip(rows, streams, strict=True)]


@pytest.mark.parametrize("partition_by", [[], ["zone"]])
@pytest.mark.parametrize("options", [{"format": Csv()}, {"format": Parquet()}, {"format": Parquet(), "of": Visit}])
def test_rows_of_one_stream_with_optional_fields_share_a_file(tmp_path, options, partition_by):
    for _ in range(2):  # as after a restore
        sink = prepared(FileSink(tmp_path, partition_by=partition_by, **options))
        sink.write(make_visits(), Batch("shop-1-sink-1-1"))
    (path,) = files(tmp_path)
    table = (pl.read_csv if path.suffix == ".csv" else pl.read_parquet)(path).drop("zone", strict=False)
    assert table.columns == ["id", "coupon", "ref"]
    assert table.rows() == [(1, None, "ad"), (2, None, None), (3, "X", None)]


def test_a_batch_that_was_split_by_its_fields_is_rewritten_so(tmp_path):
    prepared(FileSink(tmp_path, format=Parquet())).write(make_visits("other"), Batch("shop-1-sink-1-1"))
    assert len(files(tmp_path)) == 3
    deployed = prepared(FileSink(tmp_path, format=Parquet()))
    deployed.write(make_visits(), Batch("shop-1-sink-1-1"))
    assert len(rows_in(tmp_path)) == 3
    deployed.write(make_visits(), Batch("shop-1-sink-1-2"))
    assert (len(files(tmp_path)), len(rows_in(tmp_path))) == (4, 6)


@pytest.mark.slow
def test_a_death_at_any_step_of_rolling_loses_and_doubles_nothing(tmp_path, monkeypatch):
    def dying(real):
        def step(*arguments):
            if next(steps) == fatal:
                raise SystemExit
            return real(*arguments)

        return step

    for name in "writing", "remove":
        monkeypatch.setattr(LocalFolder, name, dying(getattr(LocalFolder, name)))
    for fatal in count():
        steps, folder = count(), tmp_path / str(fatal)
        for task in (1, 2), (0, 1):  # the successor has fewer tasks
            sink = prepared(FileSink(folder, partition_by=["k"], roll_bytes=40), *task)
            with contextlib.suppress(SystemExit):
                for n in range(3):
                    sink.write(tuples("n k", [[n, "a"], [n, "b"]]), f"w-{n}")
                sink.cleanup()
                break
        assert sorted(rows_in(folder)) == [(n, k) for n in range(3) for k in "ab"]
        if task == (1, 2):
            break
    assert fatal > 10


class Numbers(ReliableSpout):
    outputs = ("n",)
    n = 0

    def __init__(self, ends):
        self.ends = ends

    def next_tuple(self):
        if self.n < 1500:
            self.n += 1
            self.emit([self.n], message_id=self.n)
        elif self.ends:
            self.finish()

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


def topology(sink, ends=False):
    builder = TopologyBuilder("lake", config={"topology.checkpoint.interval.secs": 0.2})
    builder.set_spout("numbers", Numbers(ends))
    builder.set_bolt("sink", sink).shuffle_grouping("numbers")
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("event", ["time", "end", "kill", "replace", "death"])
def test_staged_batches_become_one_file(tmp_path, event):
    made = topology(FileSink(tmp_path, roll_s=5 if event == "time" else 3600), ends=event == "end")
    with LocalCluster(virtual_clock=True, raise_errors=True) as cluster:
        running = cluster.submit(made)
        if event == "end":
            running.wait_drained(20)
        else:
            cluster.advance(4)
            assert files(tmp_path) == []
            acts = {"kill": running.kill, "replace": lambda: cluster.submit(made, replace=True)}
            {**acts, "death": cluster.kill_worker, "time": lambda: None}[event]()
            cluster.advance(3)
        assert len(files(tmp_path)) == 1
        assert rows_in(tmp_path) == [(n,) for n in range(1, 1501)]


def test_mistakes_are_found_before_the_start():
    with pytest.raises(InvalidTopology, match=r"it needs 'zone', but 'numbers' emits \['n'\]"):
        topology(FileSink("lake", partition_by="zone"))
    with pytest.raises(UsageError, match=r"Csv\(\)"):
        FileSink("lake", format="csv")
    with pytest.raises(UsageError, match="roll_s"):
        FileSink("lake", roll_s=0)


def test_attributes_of_an_older_subclass_are_not_options(tmp_path):
    class Older(FileSink):
        def __init__(self):
            self.folder, self.format, self.partition_by = str(tmp_path), "%Y", "day"

    run_bolt(Older(), [[1]], fields=["n"])
    assert rows_in(tmp_path) == [(1,)]


@pytest.mark.slow
def test_print_sink_conforms(capsys):
    lines = []

    def read():
        lines.extend(capsys.readouterr().out.splitlines())
        return [json.loads(line).values() for line in lines]

    check_sink(PrintSink(), read, exactly_once=False, refused=np.complex64(1))


class SlowCommits(Sink):
    """Its worker is stopped before a commit in `cleanup` could end, so it has none there."""

    publish_staged_s = 600
    staged, published = [], []

    async def write(self, tups, batch):
        self.staged.extend(tups)

    async def publish_staged(self):
        await asyncio.sleep(4)
        self.published[:] = self.staged


@pytest.mark.slow
@pytest.mark.parametrize("keeps_state", [False, True])
def test_a_kill_waits_until_staged_rows_are_published(keeps_state, tmp_path):
    SlowCommits.staged.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology(SlowCommits()))
        cluster.advance(5)
        assert len(SlowCommits.staged) > len(SlowCommits.published) == 0
        running.kill(wait_s=30, savepoint=tmp_path / "last" if keeps_state else None)
        assert SlowCommits.published == SlowCommits.staged


def stage_batches(folder, sink, task_index, *names):
    stage = Stage(LocalFolder(folder), sink, task_index, 4)
    for batch in map(Batch, names):
        stage.turn_to(batch.writer)
        stage.add(batch, [])
    return stage


def test_a_task_adopts_only_its_share_of_what_its_own_sink_has_staged(tmp_path):
    stage_batches(tmp_path, "sink", 3, "former-1")
    stage_batches(tmp_path, "sink", 0, "sibling-1")
    stage_batches(tmp_path, "other", 1, "foreign-1")
    Stage(LocalFolder(tmp_path), "sink", 1, 2).adopt()
    assert sorted(staged_in(LocalFolder(tmp_path))) == ["foreign-1", "sibling-1"]


def test_a_new_writer_publishes_the_batches_of_the_last_and_has_its_own_numbers(tmp_path):
    stage = stage_batches(tmp_path, "sink", 0, "old-9", "new-1")
    assert (staged_in(stage.folder), stage.has_published(Batch("new-2"))) == (["new-1"], False)


def test_a_staged_batch_that_is_gone_is_lost_unless_a_successor_has_published_it(tmp_path):
    former = stage_batches(tmp_path, "sink", 0, "w-1", "w-2")
    (tmp_path / ".staged" / ".w-2").rename(tmp_path / ".staged" / ".other-2")
    assert former.lost_batches() == 1
    stage_batches(tmp_path, "sink", 0, "w-2").roll()
    assert former.lost_batches() == 0
