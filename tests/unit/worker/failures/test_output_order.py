"""Rows reach a sink with a key in order, whatever the calls before it meet."""

import asyncio
from ast import literal_eval
from collections import Counter, defaultdict
from random import Random
from types import SimpleNamespace

import pytest

from kit.refusals import refusals_of
from kit.services import refusal
from kit.settled import assert_settled
from rainband import InvalidTopology, LocalCluster, RetryLater, Sink, Tuple
from rainband.sources import PushSource
from rainband.streams import Latest, StreamBuilder
from rainband.worker.failures.output_order import OutputOrder

WORLD = SimpleNamespace()
CONFIG = {"topology.checkpoint.interval.secs": 0.2, "topology.spout.wait.ms": 100}


@pytest.fixture
def cluster():
    vars(WORLD).update(errors={}, batches={}, calls=Counter())
    with LocalCluster(virtual_clock=True, check_values=False, burst=5) as cluster:
        yield cluster


class History(Sink):
    key = ("id",)

    def write(self, tups, batch):
        WORLD.batches.setdefault(str(batch), [tup.values for tup in tups])


def by_key(rows):
    versions = defaultdict(list)
    for key, version in rows:
        versions[key].append(version)
    return versions


def written():
    return by_key([row for rows in WORLD.batches.values() for row in rows])


def call(row):
    WORLD.calls[row] += 1
    if errors := WORLD.errors.get(row):
        raise errors.pop()
    return row


async def call_async(row):
    await asyncio.sleep(row[1] * 7 % 5 / 100)
    return call(row)


async def calls_async(rows):
    return [await call_async(row) for row in rows]


def with_side(rows, **options):
    return rows.map(lambda row, _: call(row), side=Latest(rows.builder.source([1])), **options)


STEPS = {
    "map": lambda rows: rows.map(call),
    "blocking": lambda rows: rows.map(call, blocking=True),
    "async": lambda rows: rows.map(call_async),
    "batches": lambda rows: rows.map_batches(lambda rows: list(map(call, rows)), size=4, wait_s=0.01),
    "async batches": lambda rows: rows.map_batches(calls_async, size=4, wait_s=0.01),
    "two bolts": lambda rows: rows.map(call_async).map(call, rate=1000),
    "text": lambda rows: rows.map(repr).map(lambda text: call(literal_eval(text)), rate=1000),
    "side": with_side,
    "blocking side": lambda rows: with_side(rows, blocking=True),
    "state": lambda rows: rows.map(call).key_by(lambda row: row[0]).aggregate(0, lambda _, row: row[1]),
}


def submit(cluster, rows, step, **config):
    builder = StreamBuilder("versions", CONFIG | config)
    step(builder.source(rows)).to("store", History(), fields=["id", "version"])
    return cluster.submit(builder.create_topology())


@pytest.mark.parametrize("seed", range(2 * len(STEPS)))
def test_each_key_keeps_its_order_through_retries_refusals_and_a_kill(cluster, seed):
    random = Random(seed)
    rows = [(random.choice(["ann", "ben", 3, ("a", 1)]), version) for version in range(40)]
    troubles = [[ConnectionError()] * 3, [RetryLater(0.05)], [refusal(retry_after="0.05")] * 4]
    WORLD.errors = {row: list(random.choice(troubles)) for row in random.sample(rows, 5)}
    running = submit(cluster, rows, list(STEPS.values())[seed // 2], **{"topology.workers": 1 + seed % 2})
    if seed % 2:
        running.wait_until(lambda now: WORLD.batches, 10)
        cluster.kill_worker()
    assert running.wait_drained(60).dead_letters == 0
    assert written() == by_key(rows)
    assert_settled(cluster)


@pytest.mark.parametrize("name", ["map", "blocking", "async", "text", "side", "state"])
def test_later_results_wait_for_a_row_that_is_retried_until_it_is_given_up(cluster, name):
    rows = [(key, version) for version in range(3) for key in ("ann", "ben")]
    WORLD.errors = {("ann", 0): [ValueError()] * 6}
    running = submit(cluster, rows, STEPS[name])
    cluster.advance(1.5)
    assert (written(), set(WORLD.calls)) == ({}, set(rows))
    assert running.wait_drained(10).dead_letters == 1
    assert written() == {"ben": [0, 1, 2], "ann": [1, 2]}
    assert WORLD.calls["ann", 1] == 1


@pytest.mark.parametrize("function", [call, call_async])
@pytest.mark.parametrize("ordered", [True, False])
def test_a_row_that_holds_up_others_is_reported_unless_the_step_is_unordered(cluster, function, ordered):
    WORLD.errors = {("ann", 0): [ValueError()]}
    running = submit(
        cluster, [("ann", 0), ("ann", 1)], lambda rows: rows.map(function, retry_delay_s=8, ordered=ordered)
    )
    cluster.advance(7.5)
    cures = [found.cure for found in running.statistics().health.findings if found.kind == "held_up"]
    assert ["ordered=False" in cure for cure in cures] == ([True] if ordered else [])
    running.wait_drained(10)
    assert written() == {"ann": [0, 1] if ordered else [1, 0]}


def passing(keys, key_of_result):
    """With an order per key: the results that pass the first row, and the notices once that has succeeded."""
    sent, notices = [], []
    order = OutputOrder({"default": (0,)}, notices.append)
    tups = [Tuple.of([key], ["key"]) for key in keys]
    for tup in tups:
        order.reserve(tup, tup[0], 0.0)
    for tup in [*tups[1:], tups[0]]:
        passed = list(sent)
        if order.is_per_key:
            order.check_keys([tup], [("default", (key_of_result(tup[0]),))])
        order.finish([tup], lambda tup=tup: sent.append(tup[0]), 0.0)
    assert (len(sent), order.held, order.places, order.lines) == (len(tups), 0, {}, {})
    return passed, notices


def test_other_keys_pass_unless_the_bolt_changes_them_or_a_row_has_none():
    assert passing(["ann", "ann", "ben"], str) == (["ben"], [])
    assert passing(["ann", "Ann", "ben"], str.lower) == ([], [])
    assert passing([None, "ben"], lambda key: key) == ([], [])


def test_a_key_that_was_changed_after_it_was_overtaken_is_reported():
    passed, (notice,) = passing(["bob", "robert"], lambda name: "robert")
    assert passed == ["robert"]
    assert "overtaken" in notice


def test_several_tasks_before_a_sink_or_a_table_are_refused(cluster):
    with pytest.raises(InvalidTopology, match=r"in the sink 'store'\. If keys repeat, give 'call' parallelism=1"):
        submit(cluster, [("ann", 1)], lambda rows: rows.map(call, parallelism=2))

    builder = StreamBuilder("prices", {"topology.workers": 2})
    prices = builder.source(["a"]).map(str, parallelism=2, name="table").key_by(str)
    builder.source(["a"]).map(str, parallelism=2).key_by(str).latest_join(prices, name="priced")
    (problem,) = refusals_of(builder.create_topology())
    assert problem.startswith("'table' has 2 tasks")
    assert "in the join 'priced'" in problem


def test_a_side_value_in_a_refused_batch_keeps_no_place(cluster):
    rows, side = PushSource(), PushSource()
    WORLD.errors = {("ann", 1): [RetryLater(0.05)]}
    builder = StreamBuilder("versions", CONFIG)
    latest = Latest(builder.source(side))
    results = builder.source(rows).map_batches(lambda rows, _: list(map(call, rows)), side=latest, wait_s=0.5)
    results.map(lambda row: (row[0], row[1])).to("store", History(), fields=["id", "version"])
    cluster.submit(builder.create_topology())
    for version in range(3):
        side.put("ann")
        rows.put(("ann", version))
        cluster.advance(1.5)
    assert written() == {"ann": [0, 1, 2]}
