"""Without an explicit `batch_s`, batches are as short as their sinks and their cost allow."""

import contextlib
import sqlite3
from types import SimpleNamespace

import pyarrow as pa
import pytest

from kit.queries import cluster_to_kill_in, topology_of
from rainband.sql.database import connect
from rainband.sql.plan import DUE, GROUP
from rainband.sql.running.execution.statements import RUNS_BEFORE_KEEPING
from rainband.sql.running.execution.steps import Release
from rainband.sql.running.run import Results
from rainband.sql.running.scan.batching import BatchTimer, stop_collecting


class FakeFeed:
    checkpoint_pace = None
    time = 10.0

    def __init__(self, written):
        self.written = written

    def results_written(self):
        return self.written

    def now(self):
        return self.time

    wall = now


def timer_after_batches(written, cost_s, ends=False, **options):
    """The last batch has ended at 15.0."""
    feed = FakeFeed(written)
    timer = BatchTimer(feed, [SimpleNamespace(options=options)], ends)
    for second in range(11, 16):
        feed.time = second
        timer.end_batch()
        feed.time += cost_s
        timer.note_results()
    return timer


def test_a_batch_ends_so_that_its_results_are_in_time_for_the_next_checkpoint():
    timer = timer_after_batches("paced", 0.01)
    timer.feed.checkpoint_pace = (15.04, 0.1)
    assert timer.due_at() == pytest.approx(15.14 - 0.01 - 0.002)


def test_batches_without_results_keep_the_pace():
    timer = timer_after_batches("paced", 0.01)
    timer.feed.checkpoint_pace = (3.0, 0.1)
    assert timer.due_at() == pytest.approx(15.1)


@pytest.mark.parametrize(("cost_s", "batch_s"), [(0.0, 0.01), (0.006, 0.03), (0.1, 0.5), (0.9, 1.0)])
def test_batches_take_a_fifth_of_the_time_at_most(cost_s, batch_s):
    assert timer_after_batches("at once", cost_s).due_at() == pytest.approx(15 + batch_s)


def test_batch_s_decides_in_all_other_cases():
    timers = [timer_after_batches(written, 0.01) for written in ("paced", "each interval")]
    timers += [timer_after_batches("at once", 0.01, batch_s=1), timer_after_batches("at once", 0.01, ends=True)]
    assert [timer.due_at() for timer in timers] == [None] * 4


def test_kafka_stops_collecting_rows_unless_the_user_has_asked_for_it():
    source = SimpleNamespace(settings={"fetch.min.bytes": 65_536, "fetch.wait.max.ms": 70, "group.id": "a"})
    stop_collecting(SimpleNamespace(connector="kafka", options={"settings": {"fetch.wait.max.ms": 70}}), source)
    assert source.settings == {"fetch.wait.max.ms": 70, "group.id": "a"}


@pytest.mark.slow
@pytest.mark.parametrize(("option", "is_soon"), [("", True), (", batch_s = 1", False)])
def test_rows_of_all_files_reach_an_at_least_once_table_soon(tmp_path, option, is_soon):
    paths = [tmp_path / f"{number}.txt" for number in range(3)]
    for path in paths:
        path.write_text("first\n")
    text = f"""CREATE TABLE t (line TEXT) WITH (connector = 'file', path = '{tmp_path}/*.txt', follow = true{option});
        CREATE TABLE lines (line TEXT)
        WITH (connector = 'sql', url = 'sqlite:///{tmp_path}/out.db', delivery = 'at-least-once');
        INSERT INTO lines FROM t"""
    counts = []
    with cluster_to_kill_in() as cluster, contextlib.closing(sqlite3.connect(tmp_path / "out.db")) as database:
        cluster.submit(topology_of(text))
        cluster.advance(5)
        for _ in range(4):
            for path in paths:
                path.write_text(path.read_text() + "more\n")
            cluster.advance(0.4)
            counts += database.execute("SELECT count(*) FROM lines").fetchone()
    assert (counts == [6, 9, 12, 15]) == is_soon


@pytest.mark.parametrize(("keys", "totals"), [("abc", {"a": 10, "b": 20, "c": 30}), ("aba", {"a": 30, "b": 20})])
def test_totals_that_are_released_together_give_the_latest_of_each_key(keys, totals):
    topology = topology_of("""
        CREATE TABLE t (k TEXT, n DOUBLE) WITH (connector = 'kafka', servers = '127.0.0.1:1', topic = 'in');
        CREATE TABLE sums (k TEXT PRIMARY KEY, n DOUBLE) WITH (connector = 'sql', url = 'sqlite:///unused.db');
        INSERT INTO sums SELECT k, sum(n) FROM t GROUP BY k""")
    (results,) = [bolt for bolt in topology.components.values() if isinstance(bolt, Results)]
    (holding,) = [feed.holding for feed in results.feeds.values() if feed.holding]
    (partial,) = holding.merges
    released = pa.table({"k": list(keys), GROUP: list(keys), partial: [10.0, 20.0, 30.0], DUE: [1, 1, 2]})
    with connect() as connection:
        release = Release(connection, holding)
        for _ in range(RUNS_BEFORE_KEEPING + 1):
            table, failed = release.results([released])
            assert not failed
            assert [(row["k"], row["sum(n)"]) for row in table.to_pylist()] == list(totals.items())
