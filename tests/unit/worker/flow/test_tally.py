"""The tally gives what its targets give without it. With RAINBAND_LONG, there are many more seeds."""

import math
from collections import Counter
from datetime import date
from decimal import Decimal
from random import Random
from uuid import UUID

import pytest

from kit import needs
from kit.placed import LONG
from kit.twins import compiled_twins, exercise_cells
from rainband import Bolt, Combiner, LocalCluster, Sink, Sliding, TopologyBuilder, Tumbling
from rainband.acker.tree import Tree, roots_behind
from rainband.aggregates import Count, Mean, Sum
from rainband.groupings.choosers import Fields, Global
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder
from rainband.topology.tuples import Source
from rainband.worker.flow import cells
from rainband.worker.flow.combining import HELD_BYTES_MAX, CombiningTarget, make_tally
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import Target

KEYS = ["ann", "", "é", 1, 1.0, True, 0, -0.0, None, 1 << 70, b"ann", date(2024, 2, 29), UUID(int=1)]
ODD_KEYS = [(1, "a"), (1.0, "a"), ((1,),), Decimal(1), frozenset([2])]
FRACTIONS = [0.1, -0.0, 1e308, math.inf, -math.inf, (1 << 53) + 1]
HUGE = [1 << 62, -(1 << 63), 1 << 63, 10**30]
WINDOWS = [Tumbling(60), Tumbling(0.7), Tumbling(60, offset_s=7.3), Sliding(50, 20, offset_s=3.1)]
BAD = [None, math.nan, "7"]


class Sender:
    """One task's route to three others, which have no room, so that their tuples stay in the overflow."""

    def __init__(self, kind, positions, window, has_tally):
        self.run_queue = RunQueue(1, Random(1))
        self.held = self.run_queue.partials
        self.rows = Source("rows", "default", 1, ("key", "n", "part"), 0, window is not None)
        partials = Source("rows", "default", 1, (), 1, window is not None)
        combiner = Combiner(kind, print, "n", span=window and window.pane)
        parts = self.held, combiner, self.rows, partials, positions, frozenset()
        self.targets = [CombiningTarget(Target(task, 0, self.run_queue), [], *parts) for task in range(3)]
        self.chooser = Fields(positions, 3, 128) if positions else Global(3)
        self.tally = make_tally(self.targets, self.chooser) if has_tally else None

    def send(self, row, tree=None):
        self.targets[self.chooser.choose(row)].deliver(row, self.rows, tree, True)

    def sent(self):
        return [(target.task, *tup) for target in self.targets for tup in target.real.overflow]


def random_rows(random, count, numbers):
    keys = [*KEYS, *range(random.choice([0, 400]))]
    rare_keys = random.choice([keys, ODD_KEYS])
    rows = []
    for at in range(count):
        key = random.choice(rare_keys if random.random() < 0.005 else keys)
        number = random.choice(numbers) if random.random() < 0.02 else random.randint(-9, 99)
        rows.append((key, number, random.randrange(2), at / 4 + random.uniform(-30, 30)))
    return rows


@pytest.mark.parametrize("seed", range(2000 if LONG else 48))
def test_the_partial_results_are_the_same_to_the_last_bit(seed):
    random = Random(seed)
    kind, positions = random.choice(["count", "sum", "mean"]), random.choice([(0,), (0,), (0, 2), ()])
    window = random.choice([None, None, *WINDOWS])
    rows = random_rows(random, 600, random.choice([[1], FRACTIONS, HUGE, FRACTIONS + HUGE, [True], [Decimal("0.1")]]))
    flushed_after = {599, random.randrange(600)}
    results = []
    for has_tally in (False, True):
        sender = Sender(kind, positions, window, has_tally)
        for at, row in enumerate(rows):
            sender.send(row if window else row[:3])
            if at in flushed_after:
                sender.held.flush()
        results.append(Counter([repr((task, source.number, row)) for task, source, row, _ in sender.sent()]))
    assert results[0] == results[1]


@pytest.mark.parametrize("odd", [2, 1 << 63, None])
def test_a_partial_result_holds_the_trees_of_its_rows_and_nothing_else_does(odd):
    sender, trees = Sender("sum", (0,), None, True), [Tree(root) for root in (1, 2, 3)]
    for tree, number in zip(trees, [1, odd, 1], strict=True):
        sender.send(("ann", number, 0), tree)
    sender.held.flush()
    anchors = [anchor for *_, anchor in sender.sent()]
    assert {root for anchor in anchors for root in roots_behind(anchor)} == {1, 2, 3}
    for anchor in anchors:
        sender.run_queue.release(anchor)
    for tree in sender.run_queue.empty_trees:
        for parent in getattr(tree, "parents", []):
            sender.run_queue.release(parent)
    assert [tree.count for tree in trees] == [0, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("has_tally", [False, True])
def test_long_keys_are_not_held_beyond_a_limit_in_bytes(has_tally):
    sender = Sender("count", (0,), None, has_tally)
    for number in range(100):
        sender.send((number, 1, 0))
    assert sender.held.step(0.0, True) < math.inf
    for letter in "ab":
        sender.send((letter * (HELD_BYTES_MAX // 2), 1, 0))
    assert sender.held.step(0.0, True) == math.inf
    assert len(sender.sent()) == 102


@pytest.fixture(scope="module")
def c_twins(tmp_path_factory):
    needs.program("cc")
    return compiled_twins(cells, tmp_path_factory.mktemp("twins"))


@pytest.mark.slow
def test_c_and_python_fill_a_buffer_alike(c_twins):
    for seed in range(2000 if LONG else 60):
        assert exercise_cells(c_twins, seed) == exercise_cells(cells, seed), seed


def split(row):
    """Yields the rows of a line. Some lines then fail, so that none of their rows counts."""
    yield from row["rows"]
    if row["number"] % 7 == 3:
        raise ValueError("a bad line")


class Split(Bolt):
    outputs = ("key", "n")
    max_retries = 1

    def execute(self, tup):
        for row in split(tup):
            self.emit(row)


class Newest(Sink):
    rows = {}  # it outlives the workers, as a database does

    def __init__(self, key):
        self.key = key

    def needs_replaced_rows(self):
        return False

    def write(self, tups, batch):
        for tup in tups:
            self.rows[tuple([tup[name] for name in self.key])] = repr(tup.values)


def job(seed):
    """Its fractions add up exactly, because a bad row may make the two paths send a sum in different pieces."""
    random = Random(seed)
    rows = [row[:2] for row in random_rows(random, 600, random.choice([[0.5, -0.25], [math.inf], HUGE, BAD]))]
    lines = [(number, 3.0 * number, rows[10 * number : 10 * number + random.randint(0, 10)]) for number in range(60)]
    source = IterableSpout(lines, outputs=("number", "at", "rows"), event_time="at")
    config = {"topology.workers": random.choice([1, 2])}
    form, aggregate = ["classes", "stream", "window"][seed % 3], seed // 3 % 3
    if form == "classes":
        builder = TopologyBuilder("tally", config)
        builder.set_spout("lines", source)
        builder.set_bolt("split", Split()).shuffle_grouping("lines")
        total = [Count(), Sum("n"), Mean("n")][aggregate]
        builder.set_bolt("total", total, 2).fields_grouping("split", ["key"])
        builder.set_bolt("store", Newest(["key"])).global_grouping("total")
        return builder.create_topology()
    builder = StreamBuilder("tally", config)
    keyed = builder.source(source).flat_map(split, name="split", max_retries=1).key_by(lambda row: row[0])
    if form == "window":
        keyed = keyed.window(random.choice(WINDOWS), lateness_s=0)
    arguments = [lambda row: row[1]] if aggregate else []
    totals = [keyed.count, keyed.sum, keyed.mean][aggregate](*arguments, name="total", parallelism=2)
    totals.to("store", Newest(["key", "start"] if form == "window" else ["key"]))
    return builder.create_topology()


def outcome(seed):
    Newest.rows.clear()
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        statistics = cluster.submit(job(seed)).wait_drained(600)
    return dict(Newest.rows), statistics.dead_letters, statistics.components["split"].emitted


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(600 if LONG else 18))
def test_a_job_with_failing_calls_has_the_same_results(seed, monkeypatch):
    if seed % 18 < 9:  # only without a test kit do stream steps have an Adder
        monkeypatch.setattr("rainband.local.engine.RecordingInstruments", lambda *_: None)
    tallies = []
    monkeypatch.setattr(
        "rainband.worker.wiring.make_tally", lambda *parts: tallies.append(make_tally(*parts)) or tallies[-1]
    )
    fast = outcome(seed)
    monkeypatch.setattr("rainband.worker.wiring.make_tally", lambda *_: None)
    assert fast == outcome(seed)
    assert fast[0]
    assert fast[1] >= 8
    assert any(tallies)


def test_an_observer_sees_the_rows_but_does_not_turn_the_tally_off():
    sender, seen = Sender("sum", (0,), None, False), []
    for target in sender.targets:
        target.record = seen.extend
    tally = make_tally(sender.targets, sender.chooser)
    sender.send(("ann", 2, 0))
    assert tally.log_row(("ann", 3, 0))
    assert tally.take_back() == 1
    sender.send(("ann", 5, 1))
    sender.held.flush()
    assert [tup.values for tup in seen] == [("ann", 2, 0), ("ann", 5, 1)]
    assert [row for _, _, row, _ in sender.sent()] == [("ann", 7, 2)]
