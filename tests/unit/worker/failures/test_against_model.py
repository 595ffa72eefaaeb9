"""Random pipelines, as streams and as classes, write what a plain Python loop computes."""

import asyncio
import os
from collections import Counter, defaultdict
from random import Random
from types import SimpleNamespace

import pytest

from kit.settled import assert_settled
from rainband import Bolt, LocalCluster, RetryLater, Sink, State, StatefulBolt, TopologyBuilder
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

SEEDS = 400 if os.environ.get("RAINBAND_LONG") else 24
FIELDS = ("key", "id", "value")
KEYS = ["ann", "ben", 3, ("a", 1)]
STATELESS = ["plain", "blocking", "async", "batch", "async batch"]
WORLD = SimpleNamespace()


def mapped(row):
    return row[0], row[1], row[2] + 1


def folded(state, row):
    """Its result depends on the order of all earlier rows of the key."""
    state = (state * 31 + row[2]) % 1_000_003
    return state, (row[0], row[1], state)


def model(rows, kinds, bad):
    for step, kind in enumerate(kinds):
        states, results = Counter(), []
        for row in [row for row in rows if (step, row[1]) not in bad]:
            states[row[0]], result = folded(states[row[0]], row)
            results.append(mapped(row) if kind in STATELESS else result)
        rows = results
    return rows


class Service:
    def __init__(self, step):
        self.step = step

    def one(self, row):
        if (self.step, row[1]) in WORLD.bad:
            raise ValueError("a bad row")
        if errors := WORLD.errors.get((self.step, row[1])):
            raise errors.pop()
        return mapped(row)

    def many(self, rows):
        return [self.one(row) for row in rows]

    async def one_async(self, row):
        await asyncio.sleep(WORLD.random.random() / 20)
        return self.one(row)

    async def many_async(self, rows):
        return [await self.one_async(row) for row in rows]

    def fold(self, state, row):
        self.one(row)
        return folded(state, row)


class Plain(Service, Bolt):
    outputs = FIELDS

    def execute(self, tup):
        self.emit(self.one(tup))


class Async(Plain):
    async def execute(self, tup):
        self.emit(await self.one_async(tup))


class Batch(Service, Bolt):
    outputs = FIELDS
    mixed_times = True

    def execute_batch(self, tups):
        self.emit_many(self.many(tups))


class AsyncBatch(Batch):
    async def execute_batch(self, tups):
        self.emit_many(await self.many_async(tups))


class Fold(Service, StatefulBolt):
    outputs = FIELDS
    state = State(0)

    def execute(self, tup):
        self.state, result = self.fold(self.state, tup)
        self.emit(result)


class Store(Sink):
    def __init__(self, key):
        self.key = key

    def write(self, tups, batch):
        WORLD.batches.setdefault(str(batch), [tuple(tup.values) for tup in tups])


def as_classes(random, rows, kinds, sink, config):
    classes = {"plain": Plain, "blocking": Plain, "async": Async, "batch": Batch, "async batch": AsyncBatch}
    builder = TopologyBuilder("job", config | {"topology.batch.size": 4})
    builder.set_spout("step0", IterableSpout(rows, outputs=FIELDS))
    for step, kind in enumerate(kinds):
        bolt = classes.get(kind, Fold)(step)
        bolt.blocking = "blocking" in kind
        bolt.max_retries = 4
        if kind in STATELESS and random.random() < 0.5:
            builder.set_bolt(f"step{step + 1}", bolt).shuffle_grouping(f"step{step}")
        else:
            bolt.throttle_per_key = random.random() < 0.5
            builder.set_bolt(f"step{step + 1}", bolt, random.randint(1, 2)).fields_grouping(f"step{step}", ["key"])
    builder.set_bolt("store", sink).shuffle_grouping(f"step{len(kinds)}")
    return builder


def as_stream(random, rows, kinds, sink, config):
    builder = StreamBuilder("job", config, parallelism=1)
    stream = builder.source(rows)
    for step, kind in enumerate(kinds):
        service = Service(step)
        options = {"name": f"step{step}", "max_retries": 4}
        if "state" in kind:
            stream = stream.key_by(lambda row: row[0]).map_with_state(service.fold, start=0, **options)
        elif "batch" in kind:
            stream = stream.map_batches(
                service.many_async if "async" in kind else service.many, size=4, wait_s=0.01, **options
            )
        else:
            stream = stream.map(
                service.one_async if kind == "async" else service.one, blocking=kind == "blocking", **options
            )
    stream.to("store", sink, fields=FIELDS)
    return builder


def by_key(rows, in_order):
    found = defaultdict(list)
    for key, *rest in rows if in_order else sorted(rows, key=lambda row: row[1]):
        found[key].append(rest)
    return found


def written_and_expected(seed):
    random = Random(seed)
    rows = [(random.choice(KEYS), number, random.randrange(100)) for number in range(30)]
    kinds = random.choices([*STATELESS, "state", "blocking state"], k=random.randint(2, 4))
    calls = random.sample([(step, row[1]) for step in range(len(kinds)) for row in rows], 9)
    troubles = [ConnectionError(), KeyError("price"), RetryLater(0.05)]
    errors = {call: random.choices(troubles, k=random.randint(1, 4)) for call in calls[2:]}
    vars(WORLD).update(random=random, bad=set(calls[:2]), errors=errors, batches={})
    sink = Store(random.choice([(), ("key",)]))
    config = {
        "topology.workers": random.randint(1, 2),
        "topology.checkpoint.interval.secs": 0.2,
        "topology.spout.wait.ms": 100,
    }
    builder = (as_classes, as_stream)[seed % 2](random, rows, kinds, sink, config)
    with LocalCluster(virtual_clock=True, check_values=False, burst=5, seed=seed) as cluster:
        running = cluster.submit(builder.create_topology())
        if random.random() < 0.5:
            running.wait_running(10)
            cluster.advance(random.random())
            cluster.kill_worker()
        running.wait_drained(60)
        assert_settled(cluster)
    written = [row for batch in WORLD.batches.values() for row in batch]
    return by_key(written, bool(sink.key)), by_key(model(rows, kinds, WORLD.bad), bool(sink.key))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
def test_a_pipeline_writes_what_the_model_computes(seed):
    written, expected = written_and_expected(seed)
    assert written == expected


@pytest.mark.slow
def test_the_comparison_finds_that_order_is_kept_only_for_sinks(monkeypatch):
    monkeypatch.setattr("rainband.topology.rules.retry_order._has_state", lambda bolt: False)
    assert any(written != expected for written, expected in map(written_and_expected, range(SEEDS)))
