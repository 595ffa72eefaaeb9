"""The sizes of the calls of `enrich`, and answers that are kept on disk."""

from functools import partial

import pytest

from kit.queries import Collect, cluster_to_kill_in, written
from kit.services import refusal
from rainband import InvalidTopology, LocalCluster, RetryLater
from rainband.streams import StreamBuilder, run_stream
from rainband.tables.cache import Cache

CALLS, CLOCKS, PROBLEMS = [], [], []


@pytest.fixture(autouse=True)
def forget():
    CALLS.clear()


def enriched(problem, count=1000, **options):
    """The sizes of the calls, the keys that got their rows, and the number of dead letters."""
    got = []
    PROBLEMS.append(problem)

    def table(keys):
        CALLS.append((CLOCKS[-1].now(), keys))
        if (error := PROBLEMS[-1](keys)) is not None:
            raise error
        return {key: key for key in keys}

    with LocalCluster(virtual_clock=True, burst=1000) as cluster:
        CLOCKS.append(cluster.clock)
        builder = StreamBuilder("rows")
        builder.source(range(count)).enrich(table, on=int, **options).to("keep", lambda pair: got.append(pair.right))
        running = cluster.submit(builder.create_topology())
        running.wait_drained(120)
        return [len(keys) for _, keys in CALLS], got, running.dead_letters().kept


@pytest.mark.slow
def test_size_and_rate_bound_the_calls():
    sizes, got, _ = enriched(lambda keys: None, size=30, rate=300, cost=len)
    assert max(sizes) == 30
    assert sum(sizes) == 1000
    assert got == list(range(1000))
    assert CALLS[-1][0] - CALLS[0][0] == pytest.approx((1000 - sizes[-1]) / 300, abs=0.02)


@pytest.mark.slow
@pytest.mark.parametrize("error", [refusal(413), ValueError("no"), TimeoutError(), refusal(retry_after="1")])
def test_a_call_that_is_too_large_is_halved_and_the_size_is_remembered(error):
    sizes, got, letters = enriched(lambda keys: error if len(keys) > 50 else None, count=2000)
    assert (got, letters) == (list(range(2000)), 0)
    assert len(sizes) < 100
    assert max(sizes[20:]) <= 50


def test_a_refusal_repeats_the_same_keys_and_no_others():
    refusals = [RetryLater(1)] * 4 + [None] * 2
    sizes, got, _ = enriched(lambda keys: refusals.pop() if refusals else None, count=60, size=10)
    assert got == list(range(60))
    assert sizes == [10] * 10
    assert [keys[0] for _, keys in CALLS] == [0, 10, 20, 20, 20, 20, 20, 30, 40, 50]


@pytest.mark.slow
def test_a_key_that_alone_is_refused_is_given_up():
    _, got, letters = enriched(lambda keys: refusal(retry_after="1") if 7 in keys else None, count=30)
    assert (sorted(got), letters) == ([key for key in range(30) if key != 7], 1)


def test_a_miss_is_forgotten_earlier():
    cache = Cache(lambda keys: CALLS.append(keys) or {1: "one"}, 60, 10, miss_s=5)
    for now in (0, 4, 6):
        assert cache.rows([1, 2], now) == {1: "one", 2: None}
    assert CALLS == [[1, 2], [2]]


def one(row, prompt="twice"):
    CALLS.append(row)
    return 2 * row


async def one_async(row):
    return one(row)


def many(rows):
    return [one(row) for row in rows]


async def many_async(rows):
    return many(rows)


def by_key(keys):
    return {key: one(key) for key in keys}


STEPS = {
    "map": lambda rows, **options: rows.map(one, **options),
    "async": lambda rows, **options: rows.map(one_async, **options),
    "batches": lambda rows, **options: rows.map_batches(many, size=7, cost=len, **options),
    "async batches": lambda rows, **options: rows.map_batches(many_async, size=7, cost=len, **options),
    "enrich": lambda rows, **options: rows.enrich(by_key, int, size=5, cost=len, **options).map(lambda pair: pair[2]),
}


@pytest.mark.slow
@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
def test_a_replay_asks_for_nothing_again(tmp_path, step):
    builder = StreamBuilder("paid", {"topology.workers": 2, "topology.checkpoint.interval.secs": 60})
    step(builder.source(range(100)), rate=40, parallelism=2, keep_answers=tmp_path).to("sink", Collect())
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda statistics: len(CALLS) > 30, 10)
        cluster.kill_worker()
        running.wait_drained(100)
    assert sorted(CALLS) == list(range(100))
    assert sorted(written()) == [(2 * row,) for row in range(100)]


@pytest.mark.slow
def test_answers_belong_to_one_prompt_and_stay_within_their_size(tmp_path):
    def run(prompt, rows):
        CALLS.clear()
        step = StreamBuilder("paid").source(rows).map(partial(one, prompt=prompt), keep_answers=tmp_path, keep_mb=0.2)
        assert run_stream(step) == [2 * row for row in rows]
        return len(CALLS)

    assert [run("a", [1, 1.0, "1"]), run("a", [1, 2]), run("b", [1])] == [3, 1, 1]
    assert [run(0.2, [1]), run(0.2, [1]), run(0.7, [1])] == [1, 0, 1]
    texts = [f"{number:5000}" for number in range(100)]
    assert [run("a", texts), run("a", texts[-5:]), run("a", texts[:5])] == [100, 0, 5]
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) < 220_000


def test_wrong_options_are_refused():
    rows = StreamBuilder("wrong").source([1])
    for options in ({"size": 0}, {"cache_miss_s": -1}, {"rate": -1}, {"keep_answers": True}):
        with pytest.raises(InvalidTopology, match=next(iter(options))):
            rows.enrich(by_key, on=int, **options)


@pytest.mark.slow
def test_a_changed_helper_gives_a_notice_and_discards_nothing(tmp_path):
    def run(language):
        names = {}
        exec(f"def prompt(text): return '{language} ' + text\ndef ask(text): return prompt(text)", names)
        builder = StreamBuilder("paid")
        builder.source(["rain"]).map(names["ask"], name="ask", keep_answers=tmp_path).to("sink", Collect())
        with cluster_to_kill_in() as cluster:
            running = cluster.submit(builder.create_topology())
            running.wait_drained(100)
            return written(), [error.error for error in running.errors()]

    assert run("French") == run("French") == ([("French rain",)], [])
    rows, (notice,) = run("German")
    assert rows == [("French rain",)]
    assert "before a change to prompt()" in notice
