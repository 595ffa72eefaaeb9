"""A function is called again only if it is repeatable or live, and rows wait for its table unless it is live.

A function has a thread of its own, so these jobs run in real time. Each waits for a result, never for a duration.
"""

import re
import threading
from functools import partial

import msgspec
import pytest

from rainband import LocalCluster, Refused, UsageError
from rainband.nimbus.reporting.plan_traits import terms_of
from rainband.records.statistics import Statistics
from rainband.runtime.health.releases import find_unasked_functions
from rainband.sinks import FileSink
from rainband.sources import IterableSpout
from rainband.streams import Latest, StreamBuilder
from rainband.topology.plan import Plan
from rainband.worker.reporting import state_and_time

pytestmark = pytest.mark.slow
CONFIG = {"topology.checkpoint.interval.secs": 0.05}
RESULTS = []
ERRORS = []  # for the second page
SECOND_PAGE = threading.Event()
STOPPED = threading.Event()


def pages():
    yield from range(5)
    SECOND_PAGE.wait()
    if ERRORS:
        raise ERRORS.pop()
    yield from range(5, 10)


def feed():
    yield 1
    STOPPED.wait()


def silence():
    return iter(STOPPED.wait, True)


def record(value):
    RESULTS.append(value)


def record_count(pair):
    record(pair[1])


def pair_with(row, version):
    record(version)


def count(function=pages, **options):
    builder = StreamBuilder("job", config=CONFIG)
    builder.source(function, name="rows", **options).key_by(bool).count(name="count").map(record_count, name="note")
    return builder.create_topology()


def use_table(function, idle_s, rows=2, **options):
    spout = IterableSpout(function, **options)
    spout.idle_s = idle_s
    builder = StreamBuilder("job", config=CONFIG)
    versions = builder.source(spout, name="versions").map(lambda row: row["value"])
    builder.source(range(rows)).map(pair_with, side=Latest(versions))
    return builder.create_topology()


@pytest.fixture
def cluster():
    for cleared in (RESULTS, ERRORS, SECOND_PAGE, STOPPED):
        cleared.clear()
    with LocalCluster() as cluster:
        yield cluster
        SECOND_PAGE.set()
        STOPPED.set()


def wait_for(running, is_reached):
    """Return the job's failure, or '' once `is_reached()`."""
    running.wait_until(lambda now: bool(now.failure) or is_reached(), 30)
    return running.statistics().failure


def start(cluster, **options):
    """Return the job once it has counted the first page, of which four items have the key True."""
    running = cluster.submit(count(**options))
    assert not wait_for(running, lambda: 4 in RESULTS)
    return running


def wait_for_silence(running):
    running.wait_until(lambda now: (clock := now.components["versions"].event_clock) and clock.activity == "quiet", 30)


def break_connection():
    ERRORS.append(ConnectionResetError("the server has closed the connection"))
    SECOND_PAGE.set()


@pytest.mark.parametrize("options", [{}, {"finite": True}], ids=["unstated", "finite"])
def test_an_error_stops_the_job_before_it_counts_twice(cluster, options):
    running = start(cluster, **options)
    break_connection()
    failure = wait_for(running, lambda: 5 in RESULTS)
    assert re.search(r"was interrupted.*--drop-state '\*'.*repeatable=True.*live=True", failure)
    assert max(RESULTS) == 4


def test_a_repeatable_function_resumes_after_an_error(cluster):
    running = start(cluster, repeatable=True)
    break_connection()
    running.wait_drained(30)
    assert max(RESULTS) == 9


@pytest.mark.parametrize("options", [{}, {"finite": True}, {"repeatable": True}, {"repeatable": True, "live": True}])
def test_a_deploy_is_refused_until_it_follows_the_advice(cluster, options):
    start(cluster)
    with pytest.raises(Refused, match=r"cannot resume where it stopped.*--drop-state '\*'"):
        cluster.submit(count(**options), replace=True)
    with pytest.raises(Refused, match="cannot resume where it stopped"):
        cluster.submit(count(**options), replace=True, keep_state=["rows"])
    running = cluster.submit(count(**options), replace=True, drop_state=["*"])
    SECOND_PAGE.set()
    running.wait_drained(30)
    assert max(RESULTS) == 9


@pytest.mark.parametrize(("options", "dropped"), [({"live": True}, []), ({}, ["rows"])], ids=["live", "once"])
def test_a_function_with_only_new_items_keeps_the_state(cluster, options, dropped):
    running = cluster.submit(count(feed))
    assert not wait_for(running, lambda: RESULTS == [1])
    running = cluster.submit(count(feed, **options), replace=True, drop_state=dropped)
    assert not wait_for(running, lambda: RESULTS == [1, 2])


def test_a_rescaling_is_refused_until_the_function_has_ended(cluster):
    running = start(cluster, finite=True)
    with pytest.raises(Refused, match=r"cannot resume.*Wait until it has ended"):
        running.rebalance(parallelism={"count": 2})
    SECOND_PAGE.set()
    running.wait_drained(30)
    running.rebalance(parallelism={"count": 2})
    running.wait_drained(30)
    assert (max(RESULTS), running.statistics().components["count"].tasks) == (9, 2)


def test_a_function_that_loses_its_position_is_refused(cluster):
    start(cluster, repeatable=True)
    with pytest.raises(Refused, match="cannot resume where it stopped"):
        cluster.submit(count(finite=True), replace=True)


def test_a_finished_function_that_gains_an_option_writes_nothing_again(cluster, tmp_path):
    def copy(**options):
        builder = StreamBuilder("job", config=CONFIG)
        builder.source(partial(range, 3), name="rows", **options).write(FileSink(tmp_path / "out"), name="out")
        return builder.create_topology()

    cluster.submit(copy()).wait_drained(30)
    with pytest.raises(Refused, match="--drop-state"):
        cluster.submit(copy(repeatable=True), replace=True)
    with pytest.raises(Refused, match="--keep-state rows"):
        cluster.submit(copy(finite=True), replace=True)
    cluster.submit(copy(finite=True), replace=True, keep_state=["rows"]).wait_drained(30)
    assert sum(len(path.read_text().splitlines()) for path in (tmp_path / "out").glob("[!._]*")) == 3


def test_rows_wait_through_a_silence_for_the_end_of_a_finite_table(cluster):
    running = cluster.submit(use_table(pages, 0.01, finite=True))
    wait_for_silence(running)
    assert RESULTS == []
    SECOND_PAGE.set()
    assert not wait_for(running, lambda: len(RESULTS) == 2)
    assert RESULTS == [9, 9]


def test_rows_wait_again_while_a_deploy_reads_the_table_again(cluster):
    SECOND_PAGE.set()
    cluster.submit(use_table(pages, 0.01, finite=True)).wait_drained(30)
    SECOND_PAGE.clear()
    running = cluster.submit(use_table(pages, 0.01, rows=3, finite=True), replace=True)
    wait_for_silence(running)
    assert RESULTS == [9, 9]
    SECOND_PAGE.set()
    assert not wait_for(running, lambda: len(RESULTS) == 3)
    assert RESULTS == [9, 9, 9]


def test_rows_do_not_wait_for_a_live_table(cluster):
    assert not wait_for(cluster.submit(use_table(feed, 3600, live=True)), lambda: RESULTS == [1, 1])


def test_a_table_that_does_not_end_stops_the_job_and_names_both_options(cluster, monkeypatch):
    monkeypatch.setattr(state_and_time, "STILL_S", 0.1)
    failure = wait_for(cluster.submit(use_table(feed, 0.01)), lambda: bool(RESULTS))
    assert "live=True" in failure
    assert "finite=True" in failure


def test_a_table_without_any_item_is_not_awaited_in_silence(cluster):
    running = cluster.submit(use_table(silence, 0.01))
    assert not wait_for(running, lambda: any("has yielded nothing yet" in one.error for one in running.errors()))


@pytest.mark.parametrize("options", [{"items": pages, "live": True, "finite": True}, {"items": [1], "live": True}])
def test_options_that_contradict_the_source_are_refused(options):
    with pytest.raises(UsageError, match="live"):
        IterableSpout(**options)


def as_previous_release(topology):
    stored = msgspec.msgpack.decode(topology.plan.encode())
    stored["packages"] = {"rainband": "0.19.0"}
    for component in stored["components"].values():
        component.pop("function", None)
    return Plan.decode(msgspec.msgpack.encode(stored))


def test_health_names_a_function_of_the_previous_release_that_would_count_twice():
    (finding,) = find_unasked_functions(Statistics("job"), terms_of(as_previous_release(count())))
    assert (finding.verdict, finding.component) == ("healthy", "rows")
    assert "`count` counts any item that it repeats twice" in finding.text
    for safe in (count(repeatable=True), count([1, 2]), use_table(pages, 1)):
        assert find_unasked_functions(Statistics("job"), terms_of(as_previous_release(safe))) == []
    assert find_unasked_functions(Statistics("job"), terms_of(count().plan)) == []


class Pages(IterableSpout):
    def __init__(self, **options):
        super().__init__(pages, **options)


def test_a_function_of_the_previous_release_is_also_known_in_a_subclass(cluster):
    topology = count(Pages())
    topology.plan = as_previous_release(topology)
    running = cluster.submit(topology)
    assert not wait_for(running, lambda: 4 in RESULTS)
    running.wait_until(lambda now: "repeating_function" in [finding.kind for finding in now.health.findings], 30)
    with pytest.raises(Refused, match="'count' may count its items again"):
        cluster.submit(count(Pages(repeatable=True)), replace=True)
    cluster.submit(count(Pages(live=True)), replace=True)
