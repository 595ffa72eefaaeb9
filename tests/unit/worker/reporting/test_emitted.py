"""A row that a component passes on is emitted once, however many read it. Dead letters and late rows are not."""

from dataclasses import dataclass
from datetime import UTC, datetime

import pytest

from kit.parts import Numbers
from rainband import Bolt, LocalCluster, TopologyBuilder, Tumbling, drive_topology, run_topology
from rainband.sinks import PrintSink
from rainband.sources import FileSpout, IterableSpout
from rainband.sql import Input, add_query
from rainband.streams import StreamBuilder

ROWS = [{"user": number % 5, "score": number % 10} for number in range(100)]


@dataclass
class Score:
    user: int
    score: int


@dataclass
class Time:
    moment: datetime


def discard(element):
    pass


def has_score(row):
    return row["score"] > 0


def count_emitted(builder):
    components = run_topology(builder.create_topology(), raise_errors=False).statistics.components
    return {name: component.emitted for name, component in components.items()}


def read_three_times(stream):
    stream.to("first", discard)
    stream.map(str, name="second").to("texts", discard)
    stream.key_by(str).count(name="third")


def test_filter_with_three_readers():
    builder = StreamBuilder("job")
    read_three_times(builder.source(ROWS).filter(has_score, name="valid"))
    assert count_emitted(builder)["valid"] == 90


def test_both_sides_of_a_branch_count():
    builder = StreamBuilder("job")
    valid, invalid = builder.source(ROWS).branch(has_score, name="split")
    read_three_times(valid)
    invalid.to("rejected", discard)
    invalid.map(repr).to("logged", discard)
    assert count_emitted(builder)["split"] == 100


def test_keyed_stream_with_two_aggregates():
    builder = StreamBuilder("job")
    by_user = builder.source(ROWS).filter(has_score, name="valid").key_by("user")
    by_user.sum("score", name="scores")
    by_user.count(name="rows")
    assert count_emitted(builder)["valid"] == 90


def test_final_results_count_beside_updates():
    builder = StreamBuilder("job")
    totals = builder.source(ROWS).key_by("user").sum("score", name="totals")
    read_three_times(totals)
    totals.final().to("finals", discard)
    assert count_emitted(builder)["totals"] == 100 + 5


def test_async_step_with_three_readers():
    async def fetch(row):
        return row["user"]

    builder = StreamBuilder("job")
    read_three_times(builder.source(ROWS).map(fetch, name="fetched"))
    assert count_emitted(builder)["fetched"] == 100


def test_dead_letters_and_late_rows_are_not_emitted():
    builder = StreamBuilder("job")
    times = builder.source(IterableSpout([], outputs=["at"], event_time="at"), name="times")
    checked = times.filter(lambda row: 1 / row["at"], name="checked", gives_up_on=(ZeroDivisionError,))
    checked.window(Tumbling(10), lateness_s=0).count(name="count")
    with drive_topology(builder.create_topology(), raise_errors=False) as job:
        job.send("times", [1], [0], [25])
        job.send("times", [2])
        job.advance(2)
        now = job.statistics()
    assert (now.dead_letters, now.late) == (1, 1)
    assert (now.components["checked"].emitted, now.components["count"].emitted) == (3, 1)


@pytest.mark.parametrize("has_state", [True, False])
def test_unreadable_lines_are_not_emitted(tmp_path, has_state):
    (tmp_path / "rows.jsonl").write_text('{"n": 1}\nbroken\n{"n": 2}\n')
    builder = StreamBuilder("job")
    rows = builder.source(FileSpout(tmp_path / "rows.jsonl"), name="rows")
    rows.to("end", discard)
    if has_state:
        rows.key_by("n").count()
    now = run_topology(builder.create_topology(), real=["rows"], raise_errors=False).statistics
    assert (now.emitted, now.components["rows"].emitted, now.dead_letters) == (2, 2, 1)


class Sort(Bolt):
    outputs = {"late": ("n",), "dead_letters": ("n",)}

    def execute(self, tup):
        self.emit(tup.values, stream="late" if tup["n"] % 2 else "dead_letters")


def test_own_streams_count_whatever_they_are_called():
    builder = TopologyBuilder("job")
    builder.set_spout("numbers", Numbers(6))
    builder.set_bolt("sort", Sort()).shuffle_grouping("numbers")
    assert count_emitted(builder)["sort"] == 6


@pytest.mark.parametrize("where", ["", "score > 0", "value is not None"])
def test_tap_shows_each_row_once(tmp_path, where):
    path = tmp_path / "rows.csv"
    path.write_text("user,score\n")
    builder = StreamBuilder("job")
    rows = builder.source(FileSpout(path, of=Score, follow=True))
    valid = rows.filter("score", name="valid")
    valid.write(PrintSink())  # its stream has the columns, and the others have the field `value`
    read_three_times(valid)
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_running(10)
        tap = running.tap("valid", where, emitted=True)
        tap.arrived()
        cluster.advance(1)
        with path.open("a") as file:
            file.write("".join(f"{number},{number % 10}\n" for number in range(20)))
        tapped = []
        for _ in range(4):
            cluster.advance(1)
            tapped += tap.arrived()
    assert len(tapped) == 18
    assert len({tup.stream for tup in tapped}) == 1


@pytest.mark.slow
def test_late_rows_of_a_query_are_not_emitted():
    builder = TopologyBuilder("job")
    builder.set_spout("times", IterableSpout([], outputs=["moment"], event_time="moment"))
    query = "SELECT count(*) AS n FROM TUMBLE(times, moment, INTERVAL 10 SECOND) GROUP BY window_start, window_end"
    times = Input("times", "default", Time, "moment")
    add_query(builder, query, name="counts", inputs={"times": times}, lateness_s=0)
    with drive_topology(builder.create_topology()) as job:
        for second in (1, 25, 2):
            job.send("times", [datetime.fromtimestamp(second, UTC)])
            job.advance(1)
        now = job.statistics()
    (missed,) = [stream for stream in now.streams if stream.stream == "missed" and stream.emitted]
    (results,) = [
        stream for stream in now.streams if (stream.component, stream.stream) == (missed.component, "default")
    ]
    assert now.late == 1
    assert now.components[missed.component].emitted == results.emitted
