"""Generated streams give the same sink, dead letters and late rows with and without combining.

The stream that combines also loses workers and is deployed again. With RAINBAND_LONG there are 1,000 streams instead of
16. `-k "[7]"` runs the one of seed 7.
"""

import operator
from collections import Counter
from dataclasses import dataclass, replace
from decimal import Decimal
from itertools import chain
from random import Random

import pytest

from kit.placed import LONG
from rainband import LocalCluster, Sink, Sliding, Tumbling
from rainband.sources import Reader, Source, SourceSpout
from rainband.streams import StreamBuilder

KEYS = ["ann", "", 7, None, (1, "a"), b"x", 10, 11]
BURSTS, BURST_S, LATENESS_S = 3, 10, 2
FIELDS = ("number", "key", "at", "n")


@dataclass
class Row:
    number: int
    key: object
    at: float
    n: object


class Bursts(Source):
    """The test releases a burst when the one before is done, so that the same rows are late in each run."""

    ends = True
    released = 0

    def __init__(self, rows):
        self.rows = rows

    def open(self, partition, position):
        return BurstReader(self.rows, position or 0)


class BurstReader(Reader):
    def __init__(self, rows, position):
        self.rows, self.position = rows, position

    def read(self, limit):
        self.ended = self.position == len(self.rows)
        rows = self.rows[self.position : Bursts.released][:limit]
        self.position += len(rows)
        return rows


class Rows(SourceSpout):
    idle_s = 1000


def bursts_of(seed, values):
    random, numbers = Random(seed), iter(range(10_000))

    def row(burst):
        at = BURST_S * (burst + random.random() - random.choice([0] * 9 + [1, 3]))
        key = random.choice(KEYS) if random.random() < 0.99 else ["a list is no key"]
        return next(numbers), key, at, random.choice(values)

    bursts = [[row(burst) for _ in range(random.choice([3, 70, 100]))] for burst in range(BURSTS)]
    return [sorted(rows, key=lambda row: row[2] + LATENESS_S * random.random()) for rows in bursts]


class Store(Sink):
    written = {}  # it outlives the workers, as a database does

    def __init__(self, name, key=()):
        self.name, self.key = name, key

    def needs_replaced_rows(self):
        return not self.key

    def write(self, tups, batch):
        self.written.setdefault(self.name, {}).setdefault(str(batch), [tup.values for tup in tups])


calls = Counter()


def twice(row):
    """Some rows fail after their first result."""
    yield row
    if row.number % 41 == 0:
        raise ValueError("a bad row")
    yield replace(row, number=-row.number - 1)


def checked(row):
    calls["checked", row.number] += 1
    return 1 // (row.number % 37) >= 0 and row


def n_of(row):
    if row.n is not None:  # a refused element is read again by the aggregate, whose dead letter it becomes
        calls["n_of", row.number] += 1
    return row.n


def with_number(numbers, row):
    calls["with_number", row.number] += 1
    numbers.add(row.number)
    assert row.n is not None
    return numbers


STEPS = [
    lambda rows: rows.flat_map(twice),
    lambda rows: rows.map(checked),
    lambda rows: rows.filter(lambda row: row.number % 5),
]
NUMBERS = [*range(-20, 20), 0.5, -0.25, 1 << 70, True, None]
AGGREGATES = [
    (lambda keyed, **options: keyed.count(**options), NUMBERS),
    (lambda keyed, **options: keyed.sum("n", **options), [*range(60), 0.5, -0.25, True, None, "n/a"]),
    (lambda keyed, **options: keyed.sum(n_of, **options), [*range(40), 1 << 70, None]),
    (lambda keyed, **options: keyed.mean(n_of, **options), [*range(40), 0.5, None]),
    (lambda keyed, **options: keyed.max("n", **options), NUMBERS),
    (lambda keyed, **options: keyed.aggregate(set, with_number, merge=operator.or_, ordered=False, **options), NUMBERS),
    # Which of these rows are bad depends on their order, and on the rows before a restart.
    (lambda keyed, **options: keyed.min(n_of, **options), [*range(40), "n/a", None]),
    (lambda keyed, **options: keyed.sum("n", **options), [*range(40), 0.5, Decimal("0.25")]),
]
READERS = ["upsert", "upsert", "append", "filter", "window", "sliding"]


def wait_until_quiet(cluster, running):
    name = running.summary().topology_id

    def is_quiet(engine):
        workers = [worker for _, worker in engine.workers(name)]
        spouts = [spout for worker in workers for spout in worker.wiring.local_spouts.values() if spout.opened]
        is_idle = all(bolt.idle for worker in workers for bolt in worker.wiring.bolts())
        return is_idle and engine.is_saved() and [one.instance.position() for one in spouts] == [{"0": Bursts.released}]

    for _ in range(2):
        assert cluster.run(60, is_quiet)
        cluster.advance(0.05)


class Job:
    def __init__(self, seed):
        random = Random(f"job {seed}")
        self.aggregate, values = AGGREGATES[seed % len(AGGREGATES)]
        self.needs_order = seed % len(AGGREGATES) >= len(AGGREGATES) - 2
        self.bursts = bursts_of(seed, values)
        self.steps = random.sample(STEPS, random.choice([0, 0, 0, 1, 3]))
        self.key = random.choice(["key", "key", lambda row: row.key])
        self.reader = random.choice(READERS[: -1 if self.needs_order else None])
        self.tasks = 1 if self.needs_order else random.choice([1, 3])
        self.config = {"topology.workers": random.choice([1, 2]), "topology.checkpoint.interval.secs": 0.3}
        if random.random() < 0.2:
            self.config["topology.state.memory.mb"] = 16

    def topology(self, **options):
        builder = StreamBuilder("generated", self.config, parallelism=self.tasks)
        rows = builder.source(Rows(Bursts([*chain(*self.bursts)]), outputs=FIELDS, event_time="at"), of=Row)
        for step in self.steps:
            rows = step(rows)
        keyed = rows.key_by(self.key, name="steps")
        if self.reader in ("window", "sliding"):
            keyed = keyed.window(Tumbling(4) if self.reader == "window" else Sliding(6, 4), lateness_s=LATENESS_S)
        results = self.aggregate(keyed, name="total", **options)
        if self.reader == "filter":
            results = results.filter(lambda pair: True)
        results.to("store", Store("results", ["key"] if self.reader in ("upsert", "filter") else []))
        for component, stream in [("steps", "dead_letters"), ("total", "dead_letters"), ("total", "late")]:
            if stream != "late" or self.reader in ("window", "sliding"):
                name = f"{component}.{stream}"
                builder.set_bolt(name, Store(name)).global_grouping(component, stream=stream)
        return builder.create_topology()

    def outcome(self, seed, troubles=(None,) * BURSTS, **options):
        Store.written.clear()
        calls.clear()
        random, Bursts.released = Random(f"trouble {seed}"), 0
        with LocalCluster(virtual_clock=True, seed=seed, check_values=False) as cluster:
            running = cluster.submit(self.topology(**options))
            for trouble, burst in zip(troubles, self.bursts, strict=True):
                Bursts.released += len(burst)
                cluster.advance(random.choice([0.002, 0.02, 0.04, 0.1]))
                if trouble == "kill":
                    cluster.kill_worker()
                elif trouble is not None:
                    running = cluster.submit(self.topology(**trouble), replace=True)
                wait_until_quiet(cluster, running)
            acked = running.wait_drained(120).components["total"].acked
        found = {name: [row for batch in one.values() for row in batch] for name, one in Store.written.items()}
        results = found.pop("results", [])
        letters = {name: sorted([repr(row[:3]) for row in rows]) for name, rows in found.items()}
        return results, letters, acked


@pytest.mark.parametrize("seed", range(1000 if LONG else 16))
def test_combining_changes_nothing_that_a_user_can_see(seed, monkeypatch):
    job, random = Job(seed), Random(seed)
    plain, plain_letters, plain_acked = job.outcome(seed, updates="all")
    succeeded_once = {call for call, count in calls.items() if count == 1}
    if seed % 5:  # a test kit sees each emit, so only without one do rows take the shortest way
        monkeypatch.setattr("rainband.local.engine.RecordingInstruments", lambda *_: None)
    is_calm = job.needs_order or seed % 3 == 0
    troubles = [None] * BURSTS if is_calm else random.sample(["kill", "kill", {}, {"updates": "all"}], BURSTS)
    results, letters, acked = job.outcome(seed, troubles)

    assert letters == plain_letters
    if job.reader in ("window", "sliding"):
        assert len(results) == len(plain)
        assert {(row[0], row[2]): row[1] for row in results} == {(row[0], row[2]): row[1] for row in plain}
    else:
        assert dict(results) == dict(plain)
    if job.reader in ("append", "filter"):
        assert Counter([key for key, _ in results]) == Counter([key for key, _ in plain])
    if is_calm:
        assert acked == plain_acked
        assert {call for call in succeeded_once if calls[call] != 1} == set()


@pytest.mark.parametrize("seed", range(300 if LONG else 9))
def test_a_running_total_that_gets_only_numbers_emits_every_update_in_order(seed, monkeypatch):
    job = Job(len(AGGREGATES) * seed + [0, 1, 7][seed % 3])  # a count, and the sums of a field
    job.reader, job.tasks = "append", 1
    expected = job.outcome(seed, updates="all")
    monkeypatch.setattr("rainband.local.engine.RecordingInstruments", lambda *_: None)
    monkeypatch.setattr("rainband.streams.running.combining.TRIAL_NUMBERS", 3)
    assert any(source.each_row for source in job.topology().plan.components["total"].inputs)
    troubles = Random(seed).sample(["kill", "kill", {}, {"updates": "all"}], BURSTS)
    assert job.outcome(seed, troubles)[:2] == expected[:2]


@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 16}])
def test_late_elements_stay_whole_when_a_deploy_turns_combining_on(config):
    job = Job(40)
    job.config |= config
    _, expected, _ = job.outcome(40, updates="all")
    _, letters, _ = job.outcome(40, [{"updates": "all"}, {}, None])
    assert expected["total.late"]
    assert letters == expected
