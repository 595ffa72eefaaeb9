"""Windows that store each row once give what a plain model gives, whatever happens to their topology."""

import operator
import random
from pathlib import Path

import pytest

from kit import window_jobs as jobs
from kit.pieces import tiny_pieces
from kit.placed import LONG
from rainband import InvalidTopology, Last, LocalCluster, Refused, Sessions, Sliding, Tumbling, complete_topology
from rainband.streams import StreamBuilder, run_stream

SLIDING = Sliding(3, 1)
KINDS = [SLIDING, Sliding(2.5, 1), Sliding(0.7, 0.3), Sliding(9, 1), Last(5, every=1), Last(5, every=2), Last(2, 3)]
ON_DISK = {"topology.state.memory.mb": 1}
UNSHARED = [{"updates": "all", "early_s": 0.5}, {"in_place": True}]


@pytest.fixture
def cluster():
    jobs.failed_once.clear()
    with tiny_pieces(), LocalCluster(virtual_clock=True, record=True, raise_errors=False, seed=1) as cluster:
        yield cluster


def check_queries(running, kind, rows):
    results = jobs.expected(kind, rows)
    for step in ("folded", "last"):
        closed = running.state(f"{step}-results", step).get("found", [])
        open_windows = {(result[1], result[3]): result[2] for result in results[step] if result not in closed}
        scanned = dict(running.scan(step))
        values = {key: state["value"][1] if step == "last" else state["value"] for key, state in scanned.items()}
        assert values == open_windows != {}
        assert {key: running.state(step, *key) for key in scanned} == scanned


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4 * len(KINDS)) if LONG else [1, 2, 12])
def test_windows_match_a_model_through_failures_kills_and_deploys(cluster, seed):
    dice, kind, rows = random.Random(seed), KINDS[seed % len(KINDS)], jobs.rows_for(seed)
    config = {"topology.workers": 2, **(ON_DISK if seed % 2 else {})}
    for number, count in enumerate([40, 50, 75]):
        options = UNSHARED[seed // 2 % 2] if number == 1 else {}
        topology = jobs.topology(kind, rows[:count], config=config, tasks=dice.randint(1, 2), **options)
        running = cluster.submit(topology, replace=number > 0)
        cluster.advance(dice.choice([0.02, 1.2]))
        cluster.kill_worker(dice.choice(["tuples", "last"]))
        cluster.advance(12)
        if isinstance(kind, Sliding):
            check_queries(running, kind, rows[:count])
    running = cluster.submit(jobs.topology(kind, rows, config=config, ends=True), replace=True)
    running.wait_drained(60)
    jobs.check_results(running, kind, rows)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [SLIDING, Last(5, every=2)], ids=["sliding", "last"])
def test_open_windows_of_an_earlier_release_finish(cluster, kind):
    """0.5.0 has saved `jobs.topology(kind, rows[:45])`."""
    rows = jobs.rows_for(0)
    savepoint = Path(__file__).with_name(f"{type(kind).__name__.lower()}-0.5.0.savepoint")
    running = cluster.submit(jobs.topology(kind, rows, ends=True), start_from=savepoint)
    running.wait_drained(60)
    assert len(running.emitted("rows")) == 45
    jobs.check_results(running, kind, rows)


def add(total, row):
    return total + row["n"]


def summed(rows, ends=False, function=add, after=tuple, kind=SLIDING, start=0, **options):
    builder = StreamBuilder("sums")
    windows = builder.source(jobs.Rows(rows, ends)).key_by("key").window(kind, lateness_s=1)
    windows.aggregate(start, function, name="sums", **{"merge": operator.add, **options}).filter(after)
    return builder.create_topology()


def totals(running):
    return [result[1] for result in running.emitted("sums")]


ROWS = [("ann", 0, 1), ("ann", 1, 2), ("ann", 1, 4)]


@pytest.mark.slow
def test_merge_cannot_be_removed_while_windows_need_it(cluster):
    cluster.submit(summed(ROWS[:2]))
    cluster.advance(1)
    with pytest.raises(Refused, match="no longer has merge="):
        cluster.submit(summed(ROWS, merge=None), replace=True)
    cluster.submit(summed(ROWS, updates="all"), replace=True)
    cluster.advance(1)
    running = cluster.submit(summed(ROWS, True, merge=None), replace=True)
    running.wait_drained(30)
    assert totals(running) == [1, 7, 7, 6]


def test_dropping_the_value_drops_its_partial_results(cluster):
    cluster.submit(summed(ROWS[:2]))
    cluster.advance(1)
    running = cluster.submit(summed(ROWS, True), replace=True, drop_state=["sums.value"])
    running.wait_drained(30)
    assert totals(running) == [0, 4, 4, 4]


def test_a_new_start_does_not_count_in_windows_that_are_open(cluster):
    cluster.submit(summed(ROWS[:2]))
    cluster.advance(1)
    running = cluster.submit(summed(ROWS, True, start=100), replace=True)
    running.wait_drained(30)
    assert totals(running) == [1, 7, 7, 6]


def test_merge_only_gets_values_that_have_elements():
    topology = summed(ROWS, True, lambda first, row: first or row["n"], start=None, merge=lambda first, _: first)
    assert totals(complete_topology(topology)) == [1, 1, 1, 2]


def refuse_seven(total):
    if total == 7:
        raise ValueError("not seven")
    return total


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault", [{"after": lambda result: refuse_seven(result.value)}, {"merge": lambda a, b: refuse_seven(a + b)}]
)
def test_a_failed_window_is_replayed_whole(cluster, fault):
    rows = [*ROWS, ("ann", 100, 8)]
    running = cluster.submit(summed(rows, **fault))
    cluster.advance(20)
    assert totals(running) == [1, 6]
    running = cluster.submit(summed(rows), replace=True)
    cluster.advance(1)
    running.replay_dead_letters()
    assert totals(running) == [7, 7]


def test_an_element_that_cannot_be_merged_fails_alone():
    def larger(one, other):
        return max(one, other) if one and other else one or other

    rows = [("ann", 0, 1), ("ann", 1, "n/a"), ("ann", 1, 4)]
    topology = summed(rows, True, lambda known, row: larger(known, row["n"]), merge=larger)
    done = complete_topology(topology, raise_errors=False)
    assert (totals(done), done.statistics.dead_letters) == ([1, 4, 4, 4], 1)


def test_a_late_row_counts_in_the_windows_that_are_still_open():
    rows = [("ann", 5, 1), ("ann", 3, 2), ("ann", 1, 4)]
    once, each = (complete_topology(summed([], updates=updates), {"source": rows}) for updates in (None, "all"))
    assert totals(once) == totals(each) == [2, 3, 1, 1]
    assert once.late("sums") == each.late("sums") != []


@pytest.mark.parametrize(("start", "updates", "adds"), [(0, None, 1), (0, "all", 20), (100, None, 20)])
def test_an_element_is_added_once_if_results_can_be_combined(start, updates, adds):
    calls = []
    windows = StreamBuilder("t").source([0], event_time=float).key_by(str).window(Sliding(20, 1), lateness_s=0)
    sums = windows.aggregate(start, lambda total, n: calls.append(n) or total + 1, operator.add, updates=updates)
    assert [result.value for result in run_stream(sums)] == [start + 1] * 20
    assert len(calls) == adds


@pytest.mark.parametrize(("step", "results"), [("min", [3, 1, 1]), ("max", [3, 3, 2.5]), ("count", [2, 2, 2])])
def test_aggregates_of_the_last_elements(step, results):
    windows = StreamBuilder("t").source([float("nan"), 3, 1, 2.5]).key_by(bool).window(Last(2, every=1))
    assert [result.value for result in run_stream(getattr(windows, step)())][1:] == results


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"gives_up_on": (ValueError,)}, {"max_retries": 0}, {}])
def test_the_row_that_closes_a_failing_count_window_is_not_dead_lettered(options):
    rows = [("ann", at, n) for at, n in enumerate([7, 1, 1, 7, 1, 1, 7, 1, 1, 2, 3, 4])]
    topology = summed(rows, True, lambda total, row: total + refuse_seven(row["n"]), kind=Last(3, every=3), **options)
    done = complete_topology(topology, raise_errors=False)
    assert (totals(done), done.statistics.dead_letters) == ([9], 3)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Tumbling(2), Sessions(0.5), Last(3, every=1)])
def test_in_place_changes_no_result(kind):
    builder = StreamBuilder("t")
    source = builder.source(jobs.Rows(jobs.rows_for(3, 40), True))
    windows = source.key_by("key").window(kind, None if isinstance(kind, Last) else jobs.LATENESS_S)
    windows.aggregate(list, jobs.appended, operator.iadd, name="copied")
    windows.aggregate(list, jobs.appended, operator.iadd, name="in-place", in_place=True)
    done = complete_topology(builder.create_topology(), raise_errors=False)
    assert sorted(done.emitted("in-place"), key=repr) == sorted(done.emitted("copied"), key=repr) != []


@pytest.mark.slow
def test_a_deploy_can_turn_in_place_on_and_off(cluster):
    for count, in_place in [(1, False), (2, True), (3, False)]:
        topology = summed(ROWS[:count], count == 3, kind=Tumbling(5), in_place=in_place)
        running = cluster.submit(topology, replace=count > 1)
        cluster.advance(1)
    running.wait_drained(30)
    assert totals(running) == [7]


def test_a_running_aggregate_has_no_in_place():
    with pytest.raises(InvalidTopology, match="Use map_with_state"):
        StreamBuilder("t").source([1]).key_by(str).aggregate(0, operator.add, in_place=True)


class Tally:
    def __init__(self):
        self.count = 0

    def __iadd__(self, other):
        self.count += getattr(other, "count", other)
        return self

    def __int__(self):
        return self.count


@pytest.mark.parametrize("kind", ["class", "array"])
def test_values_without_equality_are_added_once_but_only_in_sliding_windows(kind):
    def add_one(total, n):
        calls.append(n)
        return operator.iadd(total, 1)

    calls, start = [], Tally() if kind == "class" else pytest.importorskip("numpy").zeros(2)
    builder = StreamBuilder("t")
    keyed = builder.source([0, 1], event_time=float).key_by(lambda n: "all")
    sums = keyed.window(Sliding(20, 1), lateness_s=0).aggregate(start, add_one, operator.iadd)
    counts = sums.map(lambda result: int(result.value if kind == "class" else result.value[0]))
    assert list(run_stream(counts)) == [1, *[2] * 19, 1]
    assert len(calls) == 2

    builder = StreamBuilder("t")
    keyed = builder.source([0], event_time=float).key_by(str)
    keyed.window(Tumbling(20), lateness_s=0).aggregate(start, add_one, operator.iadd).map(repr)
    assert not builder.create_topology().plan.partial_streams
