"""The work for a row or a file does not grow with the size of a job. Work is counted in lines of Python that ran."""

import asyncio
import sys
from contextlib import contextmanager
from types import SimpleNamespace
from zlib import crc32

import pytest

from kit.bench import Bench
from kit.waiting import Events, count_below, run_with_trouble
from rainband import (
    AsofJoinBolt,
    Bolt,
    LatestJoinBolt,
    ListState,
    LocalCluster,
    Sessions,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
    complete_topology,
)
from rainband.build import compiled
from rainband.connectors.files.source.listing import Entry, LocalFiles
from rainband.connectors.files.source.moving import moved_files
from rainband.connectors.files.source.tracking import Position, Tracker
from rainband.runtime.compatibility.identity import difference
from rainband.sources import Deletions, IterableSpout, PushSource
from rainband.streams import StreamBuilder, run_stream
from rainband.worker.bolts.timers import waiting_records
from rainband.worker.tasks.turns import TURN_S

UNCOMPILED = pytest.mark.skipif(compiled(), reason="compiled code cannot be traced")
SEEN = []


@pytest.fixture(autouse=True)
def nothing_seen():
    SEEN.clear()


@contextmanager
def counting_lines(file):
    """Count the lines that run in the files whose path contains `file`."""
    count = SimpleNamespace(lines=0)

    def trace(frame, event, argument):
        if file not in frame.f_code.co_filename:
            return None
        count.lines += 1
        return trace

    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        yield count
    finally:
        sys.settrace(earlier)


def check_linear(file, job):
    """`job(size)` may run up to 13 times as many lines at ten times the size."""
    lines = []
    for size in (20, 200):
        with counting_lines(file) as count:
            job(size)
        lines.append(count.lines)
    assert 0 < lines[1] < 13 * lines[0]


def one_key(times, builder=None):
    return (builder or StreamBuilder("busy")).source(list(times), event_time=float).key_by(lambda at: 1)


@UNCOMPILED
def test_a_row_does_not_scan_the_open_sessions_of_its_key():
    def job(size):
        assert len(run_stream(one_key(range(size)).window(Sessions(0.5), lateness_s=size).count())) == size

    check_linear("windows/operator.py", job)


@UNCOMPILED
def test_a_row_does_not_scan_the_later_panes_of_its_key():
    def job(size):
        assert len(run_stream(one_key(range(size, 0, -1)).window(Tumbling(1), lateness_s=size).count())) == size

    check_linear("aggregation/panes.py", job)


def early_counts(source):
    counts = StreamBuilder("early").source(source).key_by(lambda at: 1).window(Tumbling(1), 1000, early_s=1).count()
    counts.map(lambda update: SEEN.append(update.start))
    return counts.builder.create_topology()


@UNCOMPILED
def test_an_early_result_does_not_scan_the_panes_of_its_key():
    def job(size):
        SEEN.clear()
        source = PushSource(event_time=float)
        with LocalCluster(virtual_clock=True) as cluster:
            cluster.submit(early_counts(source), config={"topology.spout.wait.ms": 200})
            for at in range(size):
                source.put(at)
            cluster.advance(1.5)
            assert sorted(SEEN) == list(range(size))
            cluster.close(timeout_s=0)

    check_linear("aggregation/panes.py", job)


@pytest.mark.slow
def test_a_restart_repeats_all_early_results_of_a_key_with_many_windows():
    source = PushSource(event_time=float)
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(early_counts(source))
        for at in range(600):
            source.put(at)
        cluster.advance(3)
        SEEN.clear()
        cluster.submit(early_counts(source), replace=True)
        cluster.advance(4)
        assert sorted(SEEN) == list(range(600))


class SlowEarly(WindowedBolt):
    window = Tumbling(1)
    lateness_s = 1000
    early_s = 0.05
    bench = None

    def early(self, window):
        SEEN.append(window.start)
        SlowEarly.bench.clock.advance(2 * TURN_S)

    def execute_window(self, window):
        pass


def test_early_results_that_are_due_together_take_several_turns():
    builder = TopologyBuilder("early")
    builder.set_spout("events", Events(20, per_call=20, finishes=False))
    builder.set_bolt("windows", SlowEarly()).global_grouping("events")
    bench = SlowEarly.bench = Bench(builder.create_topology(), 1)
    for _ in range(100):
        before = len(SEEN)
        bench.round()
        assert len(SEEN) - before <= 2
    assert sorted(SEEN) == list(range(20))


class Changes(IterableSpout):
    def as_table(self, is_only_reader):
        return self, Deletions(op_field="op")


def deletions(size):
    """A row of the table is dated after each fifth element, and each is followed by deletions without a time."""
    return [(1, at + 0.5, "insert") if at % 5 == 0 else (1, 0, "delete") for at in range(size)]


@UNCOMPILED
def test_a_deletion_does_not_scan_the_elements_that_wait_in_a_stream():
    def job(size):
        builder = StreamBuilder("deletions")
        table = builder.source(Changes(deletions(size), outputs=["id", "at", "op"], event_time="at")).key_by("id")
        joined = one_key(range(1, size + 1), builder).asof_join(table, lateness_s=size)
        assert [pair.right for pair in run_stream(joined)] == [None] * size

    check_linear("streams/running/operators.py", job)


class Deleting(AsofJoinBolt):
    table = "table"
    delete_if = {"op": "delete"}
    lateness_s = 1000

    def match(self, tup, row):
        SEEN.append(row)


@pytest.mark.slow
def test_a_deletion_does_not_scan_the_tuples_that_wait_in_a_bolt():
    def job(size):
        SEEN.clear()
        builder = TopologyBuilder("deletions")
        for name, rows in {"visits": [(1, at + 1, "") for at in range(size)], "table": deletions(size)}.items():
            builder.set_spout(name, IterableSpout(rows, outputs=["id", "at", "op"], event_time="at"))
        builder.set_bolt("join", Deleting()).fields_grouping("visits", ["id"]).fields_grouping("table", ["id"])
        complete_topology(builder.create_topology())
        assert SEEN == [None] * size

    check_linear("joins/lookup.py", job)


class Matching(LatestJoinBolt):
    outputs = ("key",)
    table = "table"

    def match(self, tup, row):
        assert row["at"] == 693 + int(tup["key"][1:])  # the last row of its key
        self.emit(self.key)


class SlowTable(Matching):
    bench = None

    def execute(self, tup):
        SlowTable.bench.clock.advance(2 * TURN_S)  # so each turn loads one row
        super().execute(tup)


class Table(Events):
    event_time = None


def table_join(bolt, table, tasks=1):
    builder = TopologyBuilder("table")
    builder.set_spout("events", Events(100))
    builder.set_spout("table", table)
    builder.set_bolt("join", bolt, tasks).fields_grouping("events", ["key"]).fields_grouping("table", ["key"])
    return builder


def test_a_table_that_loads_slowly_holds_its_spout_back_and_is_scanned_once():
    builder = table_join(SlowTable(), Table(10**6, per_call=100))
    bench = SlowTable.bench = Bench(builder.create_topology(), 1)
    with counting_lines("side_inputs.py") as count:
        for _ in range(50):
            bench.round()
    read = bench.total("table", "emitted")
    assert bench.total("join", "executed") > 40
    assert read < 2000
    assert 0 < count.lines < 20 * read


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1])
def test_a_table_loads_completely_through_kills_and_a_deploy(seed):
    run_with_trouble(lambda tasks: count_below(table_join(Matching(), Table(700), tasks), "join"), seed, 100)


class Pickled:
    times = 0

    def __init__(self, number):
        self.number = number

    def __reduce__(self):
        Pickled.times += 1
        return Pickled, (self.number,)


class InOrder(StatefulBolt):
    in_order = True
    lateness_s = 15

    def execute(self, tup):
        SEEN.append(tup["row"].number)


class AfterTable(InOrder):
    in_order = False
    side_inputs = ("table",)
    is_ready = False

    def sides_are_ready(self):
        return self.is_ready


@pytest.mark.slow
@pytest.mark.parametrize("kind", [InOrder, AfterTable])
def test_checkpoints_serialize_only_the_waiting_tuples_near_a_change(monkeypatch, kind):
    monkeypatch.setattr(waiting_records, "CHUNK_TUPLES", 4)
    source = PushSource(outputs=["row", "at"], event_time="at")
    builder = TopologyBuilder(
        "waiting", {"topology.spout.wait.ms": 200, "topology.pickle.types": [f"{__name__}:Pickled"]}
    )
    builder.set_spout("rows", source)
    builder.set_spout("table", Events(0))
    builder.set_bolt("waiting", kind()).global_grouping("rows").global_grouping("table")
    with LocalCluster(virtual_clock=True, check_values=False) as cluster:
        running = cluster.submit(builder.create_topology())
        for number in range(24):
            Pickled.times = 0
            source.put([Pickled(number), number // 3 * 3])
            cluster.advance(1.2)
            assert 0 < Pickled.times <= 10
        cluster.kill_worker()
        monkeypatch.setattr(AfterTable, "is_ready", True)
        source.end()
        running.wait_drained(60)
    assert SEEN == list(range(24))


class Forward(AfterTable):
    outputs = ("number",)
    lateness_s = 0

    def execute(self, tup):
        self.emit([tup["row"].number])


class Slow(Bolt):
    outputs = ("number",)
    max_in_flight = 1

    async def execute(self, tup):
        await asyncio.sleep(0.05)
        self.emit(tup.values)


class Collect(StatefulBolt):
    numbers = ListState()

    def execute(self, tup):
        self.numbers.append(tup["number"])


@pytest.mark.slow
def test_tuples_that_have_waited_keep_their_records_and_their_order_until_they_are_executed(monkeypatch):
    monkeypatch.setattr(waiting_records, "CHUNK_TUPLES", 4)
    source = PushSource(outputs=["row"])
    config = {"topology.pickle.types": [f"{__name__}:Pickled"], "topology.executor.receive.buffer.size": 16}
    builder = TopologyBuilder("released", config)
    builder.set_spout("rows", source)
    builder.set_spout("table", Table(0))
    builder.set_bolt("forward", Forward()).global_grouping("rows").global_grouping("table")
    builder.set_bolt("slow", Slow()).global_grouping("forward")
    builder.set_bolt("list", Collect()).global_grouping("slow")
    with LocalCluster(virtual_clock=True, check_values=False) as cluster:
        running = cluster.submit(builder.create_topology())
        for number in range(200):
            source.put([Pickled(number)])
        cluster.advance(2)
        monkeypatch.setattr(AfterTable, "is_ready", True)
        Pickled.times = 0
        cluster.advance(3)
        assert 0 < running.statistics().components["forward"].emitted < 150
        assert Pickled.times < 20
        source.put([Pickled(200)])
        cluster.advance(1.1)
        cluster.kill_worker()
        source.end()
        running.wait_drained(60)
        assert running.state("list")["numbers"] == list(range(201))


def head_of(entry):
    return entry.path.partition("/")[2].encode()


def position_in(path):
    head = head_of(Entry(path, 0))
    return Position(head_size=len(head), head_check=crc32(head))


GLOBS = [
    ("{}-*.csv", "{}-a.csv"),
    ("*-{}.csv", "a-{}.csv"),
    ("[ab]-{}-?.csv", "a-{}-b.csv"),
    ("*/{}.csv", "a/{}.csv"),
    ("**/{}/*.csv", "a/b/{}/c.csv"),
]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "path"), [("{}.csv", "{}.csv"), ("{}/*.csv", "{}/a.csv"), ("{}", "{}/a.csv"), *GLOBS]
)
@pytest.mark.parametrize("folder", ["old", "new"])
def test_a_restore_does_not_compare_each_file_with_each_pattern(tmp_path, pattern, path, folder):
    def job(size):
        paths = [path.format(f"{number:03}") for number in range(size)]
        for name in paths:
            (tmp_path / folder / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / folder / name).touch()
        files = LocalFiles([f"{folder}/{pattern.format(f'{number:03}')}" for number in range(size)], str(tmp_path))
        moved = moved_files({f"old/{name}": position_in(f"old/{name}") for name in paths}, files, head_of)
        assert moved == {f"old/{name}": f"new/{name}" for name in paths if folder == "new"}

    check_linear("files/source/moving.py", job)


@pytest.mark.slow
@pytest.mark.parametrize(("pattern", "path"), GLOBS)
def test_many_patterns_in_one_folder_share_its_listing(tmp_path, pattern, path):
    def job(size):
        numbers = range(size, 0, -1)
        paths = list(map(path.format, numbers))
        for name in [*paths, f".{paths[0]}", path.format(0)]:
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).touch()
        files = LocalFiles(list(map(pattern.format, numbers)), str(tmp_path))
        assert [entry.path for entry in files.matching()] == paths

    check_linear("/glob.py", job)


def test_followed_files_are_not_compared_with_each_other():
    def job(size):
        entries = [Entry(f"logs/app{number}.log", 1, number + 1) for number in range(2 * size)]
        tracker = Tracker(head_of, rotated=True)
        for entry in entries[:size]:  # they were copied, so their inodes are new
            tracker.add(entry.path, position_in(entry.path))
        tracker.update(entries, [])
        assert [file.entry for file in tracker.files.values()] == entries

    check_linear("files/source/tracking.py", job)


def test_a_deploy_does_not_compare_each_old_path_with_each_new_one():
    def job(size):
        old, new = [
            SimpleNamespace(reads={"path": [f"{folder}/{number}.csv" for number in range(size)]}) for folder in "ab"
        ]
        assert difference(old, new) == "its path was a/0.csv, but is now b/0.csv"

    check_linear("compatibility/identity.py", job)
