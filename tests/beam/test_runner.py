"""Connectors, options, failures and refusals, in one process."""

import inspect
import signal
import sqlite3
import threading
import traceback
from collections import Counter
from contextlib import closing
from functools import partial
from types import SimpleNamespace
from typing import NamedTuple

import apache_beam as beam
import pytest
from apache_beam.internal import pickler
from apache_beam.io import iobase
from apache_beam.io.fileio import WriteToFiles
from apache_beam.io.gcp.pubsub import WriteToPubSub
from apache_beam.io.kafka import ReadFromKafka
from apache_beam.runners.runner import PipelineState
from apache_beam.testing.test_stream import TestStream as Stream
from apache_beam.transforms import trigger, userstate
from apache_beam.transforms.sql import SqlTransform
from apache_beam.transforms.window import FixedWindows, IntervalWindow, Sessions
from apache_beam.utils.timestamp import MIN_TIMESTAMP, Timestamp
from beam.pipelines import at, collect, pipeline

from rainband import InvalidConfig, InvalidTopology, Refused, Spout, TopologyFailed, UsageError
from rainband.beam import RainbandResult, ReadFromSpout, WriteToSink, session
from rainband.beam.files import with_pane
from rainband.beam.names import names_of
from rainband.beam.operators import grouping
from rainband.beam.paths import resolve
from rainband.sinks import SqlSink
from rainband.sources import IterableSpout
from rainband.topology.streams import NAME


class Total(NamedTuple):
    user: str
    start: Timestamp
    clicks: int


class Ordered(beam.DoFn):
    SEEN = userstate.OrderedListStateSpec("seen", beam.coders.VarIntCoder())

    def process(self, pair, seen=beam.DoFn.StateParam(SEEN)):
        seen.add((Timestamp(pair[1]), pair[1]))
        seen.clear_range(Timestamp(0), Timestamp(2))
        yield [value for _, value in seen.read_range(Timestamp(0), Timestamp(9))]


def rows_of(path, query):
    with closing(sqlite3.connect(path)) as database:
        return database.execute(query).fetchall()


def test_a_spout_is_read_in_its_event_time_and_a_sink_is_written(tmp_path):
    def total(pair, window=beam.DoFn.WindowParam):
        return Total(pair[0], window.start, pair[1])

    clicks = IterableSpout([("ann", 1), ("bo", 61), ("ann", 58)], outputs=["user", "at"], event_time="at")
    with pipeline() as p:
        users = p | ReadFromSpout(clicks, lateness_s=5) | beam.Map(lambda row: row["user"])
        totals = users | beam.WindowInto(FixedWindows(60)) | beam.combiners.Count.PerElement() | beam.Map(total)
        totals | WriteToSink(SqlSink("totals", url=f"sqlite:///{tmp_path}/db"), Total._fields)
    found = rows_of(tmp_path / "db", "select user, substr(start, 12, 5), clicks from totals order by user")
    assert found == [("ann", "00:00", 2), ("bo", "00:01", 1)]


@pytest.mark.parametrize("event_time", [None, "at"])
def test_a_spout_can_be_flattened_with_a_bounded_collection(event_time):
    with pipeline() as p:
        rows = p | ReadFromSpout(IterableSpout([{"at": 1}], event_time=event_time))
        both = (rows, p | beam.Create([{"at": 2}])) | beam.Flatten() | beam.Map(lambda row: ("k", row["at"] + 1))
        found = collect(both | beam.ParDo(Ordered()))
    assert found[-1] == [2, 3]


def test_an_ordered_list_is_sorted_and_cleared_across_bundles():
    stream = Stream()
    for value in (5, 1, 9, 3):
        stream.add_elements([("k", value)])
    with pipeline() as p:
        found = collect(p | stream | beam.ParDo(Ordered()))
    assert found == [[5], [5], [5], [3, 5]]


@pytest.mark.parametrize("flags", [[], ["--rainband_config=topology.state.memory.mb=1"], ["--rainband_workers=2"]])
def test_a_large_input_is_grouped_part_by_part(flags, monkeypatch):
    monkeypatch.setattr(grouping, "PART_BYTES", 2000)
    monkeypatch.setattr(grouping, "PART_BYTES_WITH_BUDGET", 20_000)
    numbers = range(30_000)
    with pipeline(*flags) as p:
        pairs = (
            p
            | beam.Create(numbers[::1000])
            | beam.FlatMap(lambda n: [(m % 7001 * (m % 2), m) for m in range(n, n + 1000)])
        )
        found = collect(pairs | beam.GroupByKey() | beam.MapTuple(lambda key, values: (key, len(values))))
    assert sorted(found) == sorted(Counter(n % 7001 * (n % 2) for n in numbers).items())


def test_keys_that_only_python_calls_equal_stay_apart():
    with pipeline() as p:
        pairs = p | beam.Create([0]) | beam.FlatMap(lambda _: [(key, 0) for key in (1, True, 1.0, "1", b"1", 1, "1")])
        found = collect(pairs | beam.GroupByKey() | beam.MapTuple(lambda key, values: (repr(key), len(values))))
    assert dict(found) == {"1": 2, "True": 1, "1.0": 1, "'1'": 2, "b'1'": 1}


def test_a_small_output_becomes_one_file(tmp_path):
    with pipeline() as p:
        p | beam.Create(["a", "b", "c"]) | beam.io.WriteToText(str(tmp_path / "out"))
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"out-00000-of-00001": "a\nb\nc\n"}


def with_late_pane(p):
    stream = Stream().add_elements([at(1, "on time")]).advance_watermark_to(10)
    for _ in range(20):  # until the first files have their names
        stream.advance_processing_time(1)
    windows = beam.WindowInto(
        FixedWindows(10),
        trigger=trigger.AfterWatermark(late=trigger.AfterCount(1)),
        accumulation_mode=trigger.AccumulationMode.DISCARDING,
        allowed_lateness=60,
    )
    return p | stream.add_elements([at(2, "late")]) | windows


def test_a_late_pane_does_not_replace_the_files_of_its_window(tmp_path):
    p = pipeline()
    with_late_pane(p) | "Save" >> beam.io.WriteToText(f"{tmp_path}/out")
    with pytest.raises(UsageError, match=r"'Save' got a second pane of the window \[0.0, 10.0\)"):
        p.run()
    assert [file.read_text() for file in tmp_path.glob("out*")] == ["on time\n"]


def test_write_to_files_gives_each_pane_its_own_files(tmp_path):
    with pipeline() as p:
        names = collect(with_late_pane(p) | WriteToFiles(str(tmp_path)) | beam.Map(lambda result: result.file_name))
    assert [(tmp_path / name).read_text() for name in names] == ["on time\n", "late\n"]
    assert names[1] == f"{names[0]}-pane1"
    assert with_pane("v1.a/out-00:00:01.5-0.json.gz", 2) == "v1.a/out-00:00:01.5-0-pane2.json.gz"


@pytest.mark.parametrize(
    ("windows", "options", "expected"),
    [
        (FixedWindows(10), {}, [True]),
        (Sessions(10), {}, [True]),
        (FixedWindows(10), {"trigger": trigger.AfterWatermark(early=trigger.AfterCount(1))}, [False, True]),
        (FixedWindows(10), {"allowed_lateness": 500}, [False]),
    ],
)
def test_a_pane_after_which_none_can_come_is_the_last(windows, options, expected):
    cut = beam.WindowInto(windows, accumulation_mode=trigger.AccumulationMode.ACCUMULATING, **options)
    with pipeline() as p:
        panes = p | Stream().add_elements([at(1, ("k", 1))]).advance_watermark_to(100) | cut | beam.GroupByKey()
        found = collect(panes | beam.Map(lambda _, pane=beam.DoFn.PaneInfoParam: pane.is_last))
    assert found == expected


@pytest.mark.parametrize("label", ["late", "default", "dead_letters", "metrics"])
def test_a_sink_may_have_any_label(label, tmp_path):
    with pipeline() as p:
        p | beam.Create([(1,)]) | label >> WriteToSink(SqlSink("t", url=f"sqlite:///{tmp_path}/db"), ["n"])
    assert rows_of(tmp_path / "db", "select n from t") == [(1,)]


def test_ctrl_c_stops_a_job_in_the_middle_of_one_element():
    def call(number):
        if number == 3:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        threading.Event().wait(0.05)
        return number

    p = pipeline()
    calls = collect(p | beam.Impulse() | beam.FlatMap(lambda _: range(1000)) | beam.Map(call))
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            p.run()
    finally:
        signal.signal(signal.SIGINT, before)
    assert 3 <= len(calls) < 1000


def test_a_relative_path_starts_at_the_scripts_folder_unless_only_the_upload_has_it(tmp_path, monkeypatch):
    for name in ("script/both", "upload/both", "upload/uploaded"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "upload")
    found = [resolve(path, f"{tmp_path}/script") for path in ("both", "uploaded", "new", "/data")]
    assert found == [f"{tmp_path}/script/both", "uploaded", f"{tmp_path}/script/new", "/data"]
    assert resolve("both", f"{tmp_path}/on another host") == "both"


def test_a_worker_that_lacks_the_scripts_input_fails(tmp_path):
    (tmp_path / "in").write_text("a")
    read = beam.io.ReadFromText(f"{tmp_path}/i*")
    pipeline("--rainband_nimbus=127.0.0.1:1") | read
    source = pickler.roundtrip(read._source)
    assert len(list(source.split(100))) == 1
    (tmp_path / "in").unlink()
    with pytest.raises(FileNotFoundError, match="but this worker finds none"):
        pickler.roundtrip(read._source).split(100)


def test_other_versions_and_files_that_will_be_deleted_are_named_once(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(session, "uploaded_names", lambda: {"job.py"})
    versions = [("apache_beam", "1.0"), ("pytest", pytest.__version__), ("unused", "1")]
    job = SimpleNamespace(versions=versions, folder="/home/ann")
    (notice,) = session.notices(job, True)
    assert f"has apache_beam {beam.__version__}, but the script has 1.0" in notice
    (tmp_path / "out").touch()
    (notice,) = session.notices(job, True)
    assert "deleted with the job" in notice
    assert session.notices(job, True) == []


def test_a_cluster_writes_relative_paths_where_the_program_would(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    lines = pipeline("--rainband_nimbus=127.0.0.1:1") | beam.Create(["a"])
    text, absolute, files = beam.io.WriteToText("out/"), beam.io.WriteToText("/data/out"), WriteToFiles("files")
    for number, write in enumerate((text, absolute, files)):
        lines | f"Write{number}" >> write
    paths = [text._sink.file_path_prefix, absolute._sink.file_path_prefix, files.path]
    assert [path.get() for path in paths] == [f"{tmp_path}/out/", "/data/out", f"{tmp_path}/files"]


@pytest.mark.parametrize("is_endless", [False, True])
def test_a_replay_of_the_renaming_changes_no_file(is_endless, tmp_path):
    p = pipeline("--rainband_nimbus=127.0.0.1:1")
    write = beam.io.WriteToText(f"{tmp_path}/out", num_shards=4, triggering_frequency=10)
    last = (p | (Stream() if is_endless else beam.Create(["a"])) | write).producer.transform
    sink = pickler.roundtrip(last.args[0])
    folder = sink.initialize_write()
    writer = write._sink.open_writer(folder, "z")  # after all random names
    writer.write("a")
    shards = [writer.close()]
    finalize = (
        partial(iobase._finalize_windowed_write, w=IntervalWindow(0, 10)) if is_endless else iobase._finalize_write
    )
    for _ in range(2):
        list(finalize(None, sink, folder, shards, 4, None))
        assert [file.read_text() for file in sorted(tmp_path.iterdir())] == ["a\n", "", "", ""]


def test_a_failure_has_the_type_the_step_and_the_traceback_of_the_error():
    def invert(number):
        return 1 / number

    p = pipeline()
    p | ReadFromSpout(IterableSpout([0])) | beam.Map(lambda row: row["value"]) | "Invert" >> beam.Map(invert)
    result = p.run()
    with pytest.raises(ZeroDivisionError, match="while running 'Invert'") as caught:
        result.wait_until_finish()
    lines = traceback.format_exception(caught.value)
    assert "return 1 / number" in lines[1]
    assert len(lines) < 15
    assert result.state == PipelineState.FAILED


@pytest.mark.parametrize(
    ("row", "text"),
    [
        ({"a": 1}, r"writes \['a', 'b'\], but got \{'a': 1\}. Give it dicts"),
        ((1, beam.Row(c=2)), "cannot write .* field 'b'.* Emit plain values"),
        ((1, MIN_TIMESTAMP), "cannot write .*Timestamp.* out of range"),
    ],
)
def test_a_row_that_does_not_fit_the_sink_fails_the_job(row, text, tmp_path):
    p = pipeline()
    rows = p | beam.Impulse() | beam.Map(lambda _: row)
    rows | "Save" >> WriteToSink(SqlSink("t", url=f"sqlite:///{tmp_path}/db"), ["a", "b"])
    with pytest.raises(UsageError, match=f"'Save' {text}"):
        p.run()


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"lateness_s": -1}, "lateness_s is -1: use a number of seconds of at least 0"),
        ({"parallelism": 0}, "parallelism must be a whole number from 1 to 10,000, not 0"),
        ({"stream": "x"}, "'Read' has no stream 'x'. Its streams: 'dead_letters', 'default'"),
    ],
)
def test_a_bad_argument_of_a_connector_is_shown_with_its_step_and_line(arguments, text):
    p = pipeline()
    read, line = ReadFromSpout(IterableSpout([0]), **arguments), inspect.currentframe().f_lineno
    p | "Read" >> read
    with pytest.raises(InvalidTopology) as caught:
        p.run()
    assert str(caught.value) == f"'Read': {text} ({__file__}:{line})"


def test_a_sink_needs_a_collection():
    with pytest.raises(UsageError, match="WriteToSink takes one collection"):
        pipeline() | WriteToSink(SqlSink("t", url="sqlite:///unused"), ["a"])


def test_a_spout_that_cannot_be_opened_fails_the_job():
    class Broken(Spout):
        outputs = ("a",)

        def open(self, context):
            raise OSError("no such device")

        def next_tuple(self):
            pass

    p = pipeline()
    p | ReadFromSpout(Broken())
    with pytest.raises(TopologyFailed, match="no such device"):
        p.run().wait_until_finish()


@pytest.mark.parametrize(
    ("transform", "refusal"),
    [
        (lambda: ReadFromKafka({}, ["t"], expansion_service="unused"), "ReadFromKafka, which is a cross-language"),
        (lambda: SqlTransform("select 1", expansion_service="unused"), "SqlTransform, which is a cross-language"),
        (lambda: WriteToPubSub("projects/abcdef/topics/abc"), "WriteToPubSub: it has no Pub/Sub"),
    ],
)
def test_foreign_transforms_are_refused_when_they_are_applied(transform, refusal):
    with pytest.raises(Refused, match=refusal):
        pipeline() | beam.Create([b""]) | transform()


class Primitive(beam.PTransform):
    def expand(self, collection):
        return beam.PCollection.from_(collection)


@pytest.mark.parametrize(
    ("transform", "flags", "error", "text"),
    [
        ("Odd" >> Primitive(), [], Refused, "'Odd', which is the unknown primitive"),
        (beam.WindowInto(Sessions(1)) | "Keep" >> beam.ParDo(Ordered()), [], Refused, "Keep', which has state or"),
        (beam.Keys(), ["--rainband_nimbus=127.0.0.1:1"], Refused, "TestStream 'TestStream' cannot run on a cluster"),
        (beam.Keys(), ["--update"], UsageError, "--update replaces a job on a cluster"),
        (beam.Keys(), ["--rainband_config=topology.worker=2"], InvalidConfig, "Did you mean 'topology.workers'"),
        (beam.Keys(), ["--rainband_config=2"], UsageError, "is not KEY=VALUE"),
    ],
)
def test_what_cannot_run_is_refused_before_the_start(transform, flags, error, text):
    p = pipeline(*flags)
    source = p | Stream().add_elements([("k", 1)])
    found = collect(source)
    source | transform
    with pytest.raises(error, match=text):
        p.run()
    assert found == []


def test_an_empty_pipeline_is_done_and_no_job_can_be_drained():
    result = pipeline().run()
    assert result.wait_until_finish() == PipelineState.DONE
    with pytest.raises(Refused, match="cannot drain"):
        result.drain()


def test_components_are_named_after_their_steps():
    steps = [
        "Count/Map(<lambda at a.py:7>)",
        "a b",
        "a-b",
        "metrics",
        "数",
        "Very/" * 30 + "Long",
        "Very/" * 31 + "Long",
    ]
    names = list(names_of(steps).values())
    assert names[0] == "Count.Map-lambda"
    assert len({*names, "metrics"}) == len(steps) + 1
    assert all(NAME.fullmatch(f"{name}.side10") for name in names)


def test_a_collection_with_several_readers_is_emitted_once(monkeypatch):
    monkeypatch.setattr(RainbandResult, "wait_until_finish", lambda result: None)  # which would close the cluster
    job = pipeline()
    pairs = job | beam.Create(range(30)) | "Spread" >> beam.Reshuffle() | beam.Map(lambda number: (number % 3, number))
    pairs | "First" >> beam.GroupByKey()
    pairs | "Second" >> beam.GroupByKey()
    result = job.run()
    now = result.running.wait_drained(60)
    result.cancel()
    (sender,) = {edge.source for edge in now.edges if edge.target in ("First", "Second")}
    assert now.components[sender].emitted == 30
