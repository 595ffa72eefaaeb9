"""`reduce`, `min_by`, `max_by`, `agg` and `outer_join` through deploys, kills and early results."""

import pytest

from kit.window_jobs import LATENESS_S, Rows, rows_for
from rainband import Last, LocalCluster, RainbandError, Sessions, Sink, Sliding, Tumbling, Tuple
from rainband.streams import StreamBuilder

ON_DISK = {"topology.state.memory.mb": 8}
KINDS = [Tumbling(4), Sliding(6, every_s=2), Sessions(0.5), Last(5, every=2), None]
CANDLE = {"rows": "count", "mean": ("n", "mean"), "open": ("n", "first"), "close": ("n", "last")}
ROWS = [("tea", 1, 5), ("tea", 2, 3), ("tea", 3, 9), ("tea", 200, 4)]


class Log(Sink):
    batches = {}  # it outlives the workers, as a database does

    def write(self, tups, batch):
        self.batches.setdefault((self.name, str(batch)), [tup["value"] for tup in tups])

    def prepare(self, context):
        self.name = context.component


def take_logged():
    results = [result for batch in Log.batches.values() for result in batch]
    for batch in Log.batches.values():
        batch.clear()
    return results


@pytest.fixture
def cluster():
    Log.batches.clear()
    with LocalCluster(virtual_clock=True) as made:
        yield made


def deploy(cluster, topology, seconds=3):
    cluster.submit(topology, replace=True)
    cluster.advance(seconds)
    return take_logged()


def grouped(builder, rows, kind, ends, early_s=None):
    keyed = builder.source(Rows(rows, ends), name="rows").key_by("key")
    if kind is None:
        return keyed
    return keyed.window(kind, None if isinstance(kind, Last) else LATENESS_S, early_s=early_s)


def job(step, rows, kind=None, *, ends=False, early_s=None):
    """Logs the value of each result."""
    builder = StreamBuilder("job")
    results = step(grouped(builder, rows, kind, ends, early_s))
    results.map(lambda result: {"value": result[1]}, name="values").write(Log(), name="log")
    return builder.create_topology()


def agg(**aggregates):
    return lambda group: group.agg(aggregates)


def mix(known, row):
    return {"n": (known["n"] * 31 + row["n"]) % 1009}


def rank(row):
    """Many rows tie."""
    return row["n"] % 3


def describe(result):
    return {"value": repr([part.values if isinstance(part, Tuple) else part for part in result])}


def job_of_all(rows, kind, config, *, ends, tasks=1):
    builder = StreamBuilder("job", {**config, "topology.workers": tasks})
    group = grouped(builder, rows, kind, ends)
    arguments = {"reduce": mix, "min_by": rank, "max_by": rank, "agg": CANDLE}
    steps = {name: getattr(group, name)(given, name=name, parallelism=tasks) for name, given in arguments.items()}
    if kind is None:
        steps["final"] = steps["agg"].final()
        others = builder.source(Rows(rows[::4], ends), name="others").key_by("key")
        steps["outer_join"] = group.outer_join(others, (0.3, 0.6), LATENESS_S, parallelism=tasks)
    for name, step in steps.items():
        step.map(describe, name=f"{name}-text").write(Log(), name=f"{name}-log")
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["memory", "disk"])
@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_a_kill_and_a_rescaling_change_no_result(cluster, kind, config):
    rows = rows_for(seed=3)
    expected = deploy(cluster, job_of_all(rows, kind, {}, ends=True))
    cluster.topology("job").kill()
    Log.batches.clear()
    results = deploy(cluster, job_of_all(rows[:30], kind, config, ends=False))
    results += deploy(cluster, job_of_all(rows[:60], kind, config, ends=False, tasks=2), seconds=0.01)
    cluster.kill_worker("agg")
    cluster.advance(15)
    results += take_logged()
    results += deploy(cluster, job_of_all(rows, kind, config, ends=True))
    assert len(expected) > 40
    assert sorted(results) == sorted(expected)


@pytest.mark.parametrize("kind", [Tumbling(60), Sliding(60, every_s=30), Sessions(60)], ids=str)
def test_a_new_aggregate_is_none_in_open_windows_and_a_renamed_one_continues(cluster, kind):
    deploy(cluster, job(agg(low=("n", "min"), gone="count"), ROWS[:2], kind))
    results = deploy(cluster, job(agg(total=("n", "sum"), least=("n", "min")), ROWS, kind, ends=True))
    assert (results[0], results[-1]) == ({"total": None, "least": 3}, {"total": 4, "least": 4})
    (notice,) = cluster.topology("job").errors()
    assert "None for 'total' in windows that were open" in notice.error


@pytest.mark.parametrize("kind", [Tumbling(60), Sliding(60, every_s=30)], ids=str)
def test_an_aggregate_that_missed_rows_is_none_after_a_rollback(cluster, kind):
    deploy(cluster, job(agg(rows="count", total=("n", "sum")), ROWS[:1], kind))
    deploy(cluster, job(agg(rows="count"), ROWS[:2], kind))
    results = deploy(cluster, job(agg(rows="count", total=("n", "sum")), ROWS[:3], kind, ends=True))
    assert results[0] == {"rows": 3, "total": None}


def test_a_new_aggregate_of_a_count_window_is_complete(cluster):
    deploy(cluster, job(agg(rows="count"), ROWS[:2], Last(3)))
    assert deploy(cluster, job(agg(total=("n", "sum")), ROWS[:3], Last(3))) == [{"total": 17}]


def test_running_aggregates_can_be_renamed_but_not_added(cluster):
    deploy(cluster, job(agg(rows="count", low=("n", "min")), ROWS[:2]))
    with pytest.raises(RainbandError, match=r"was \[count\(\), min\(n\)\], but is now \[count\(\), max\(n\)\]"):
        deploy(cluster, job(agg(rows="count", low=("n", "max")), ROWS[:3]))
    assert deploy(cluster, job(agg(least=("n", "min"), n="count"), ROWS[:3])) == [{"least": 3, "n": 3}]


@pytest.mark.parametrize("kind", [None, Tumbling(60)], ids=str)
def test_a_deploy_cannot_turn_one_aggregate_into_another(cluster, kind):
    deploy(cluster, job(lambda group: group.max_by("n", name="best"), ROWS[:2], kind))
    with pytest.raises(RainbandError, match="was max_by, but is now min_by"):
        deploy(cluster, job(lambda group: group.min_by("n", name="best"), ROWS, kind))


@pytest.mark.parametrize("step", [lambda keyed: keyed.max_by("n"), agg(n=("n", "max"))], ids=["max_by", "agg"])
def test_final_emits_only_what_has_changed(cluster, step):
    def run_until(stop):
        return [
            result["n"] for result in deploy(cluster, job(lambda keyed: step(keyed).final(), ROWS[:stop], ends=True))
        ]

    assert [run_until(stop) for stop in (1, 2, 3)] == [[5], [], [9]]


@pytest.mark.parametrize("kind", [Tumbling(60), Sliding(60, every_s=30)], ids=str)
@pytest.mark.parametrize(
    ("step", "early", "final"),
    [
        (lambda windows: windows.min_by("n"), 3, 3),
        (lambda windows: windows.reduce(mix), 158, 871),
        (agg(n=("n", "sum")), 8, 17),
    ],
    ids=["min_by", "reduce", "agg"],
)
def test_a_deploy_can_add_and_remove_early_results(cluster, kind, step, early, final):
    assert deploy(cluster, job(step, ROWS[:1], kind)) == []
    assert deploy(cluster, job(step, ROWS[:2], kind, early_s=1))[-1]["n"] == early
    assert {result["n"] for result in deploy(cluster, job(step, ROWS[:3], kind, ends=True))} == {final}


def test_without_event_times_the_last_to_arrive_is_last_even_after_a_deploy(cluster):
    class Undated(Rows):
        event_time = None

    def last_of(spout):
        builder = StreamBuilder("job")
        edges = builder.source(spout, name="rows").key_by("key").agg({"open": ("n", "first"), "close": ("n", "last")})
        edges.map(lambda result: {"value": result[1]}).write(Log(), name="log")
        return deploy(cluster, builder.create_topology())[-1]

    assert last_of(Undated(ROWS[:2], ends=False)) == {"open": 5, "close": 3}
    assert last_of(Rows(ROWS[:3], ends=False)) == {"open": 5, "close": 9}  # whose times lie before the clock's
    assert last_of(Undated(ROWS, ends=False)) == {"open": 5, "close": 4}


@pytest.mark.parametrize("before", ["join", "left_join"])
def test_a_join_that_becomes_outer_knows_which_kept_elements_were_matched(cluster, before):
    def join(method, ends):
        builder = StreamBuilder("job")
        left = builder.source(Rows(ROWS[:1], ends), name="left").key_by("key")
        right = builder.source(Rows(ROWS[1:3], ends), name="right").key_by("key")
        pairs = getattr(left, method)(right, (0, 1), LATENESS_S, name="pairs")
        pairs.map(lambda pair: {"value": [pair.left and pair.left["n"], pair.right["n"]]}).write(Log(), name="log")
        return deploy(cluster, builder.create_topology())

    assert join(before, ends=False) == [[5, 3]]
    assert join("outer_join", ends=True) == [[None, 9]]
