"""An aggregate gives the same results, dead letters and late rows whether or not the engine skips its calls."""

import json
import random
from dataclasses import dataclass
from itertools import batched
from threading import Event
from types import SimpleNamespace

import pytest

from rainband import Bolt, LocalCluster, Sliding, Tumbling
from rainband.connectors.kafka.source import source as kafka_source
from rainband.connectors.kafka.source.offsets import Extent
from rainband.sources import FileSpout, KafkaSpout
from rainband.streams import StreamBuilder

START = 1_700_000_040
ROWS = 1800  # a task absorbs none while it learns how its calls succeed
STATISTICS = {"n": "count", "total": ("price", "sum"), "low": ("price", "min"), "last": ("id", "last")}


@dataclass
class Sale:
    id: int
    item: str
    shop: int
    price: float
    at: float


class Collect(Bolt):
    def prepare(self, context):
        self.seen = []

    def execute(self, tup):
        self.seen.append(repr(tup.values))


def make_sales():
    """Half of them are of one item. Many prices are equal, and their sum depends on the order."""
    draw = random.Random(1)
    sales = [
        {"id": n, "item": "tea" if draw.random() < 0.5 else f"item{n % 7}", "shop": n % 2, "at": START + n // 9}
        | {"price": draw.randrange(30) / 10}
        for n in range(ROWS)
    ]
    sales[-30]["price"] = {"not": "a number"}
    sales[-40]["item"] = ["no", "key"]
    sales[-10]["at"] = START
    sales[-195] |= {"item": "tea", "at": START + 70}  # too late for only one of its sliding windows
    return sales


def by_minute(sales, *key):
    return sales.key_by(*key or ["item"]).window(Tumbling(60), lateness_s=5)


def sliding(sales):
    return sales.key_by("item").window(Sliding(120, every_s=60), lateness_s=5)


JOBS = {
    "sliding agg": lambda sales: sliding(sales).agg(STATISTICS, name="step"),
    "sliding min_by": lambda sales: sliding(sales).min_by("price", name="step"),
    "agg": lambda sales: by_minute(sales).agg(STATISTICS, name="step"),
    "two keys": lambda sales: by_minute(sales, "item", "shop").agg(STATISTICS, name="step"),
    "min_by": lambda sales: by_minute(sales).min_by("price", name="step"),
    "final": lambda sales: sales.key_by("item").max_by("price", name="step").final(),
    "filter": lambda sales: by_minute(sales.filter(lambda sale: sale["id"] % 5)).min_by("price", name="step"),
}


def observe_shortcuts(engine):
    workers = [worker for topology_id in engine.submitted_topologies for _, worker in engine.workers(topology_id)]
    spouts = [spout for worker in workers for spout in worker.wiring.local_spouts.values()]
    return SimpleNamespace(
        absorbed=sum(bolt.stats.absorbed for worker in workers for bolt in worker.wiring.stateful.values()),
        skips_key_by=any(spout.runner.emitter.taker is not None for spout in spouts),
    )


class File:
    def __init__(self, path):
        self.path = path

    def open_source(self, builder, fields):
        self.path.write_text("")
        return builder.source(FileSpout(self.path, event_time="at", follow=True, **fields), parallelism=1)

    def append(self, sales):
        with self.path.open("a") as file:
            file.writelines(json.dumps(sale) + "\n" for sale in sales)


class Topic:
    """Stands in for a Kafka topic with one partition, whose spout has that many `tasks`."""

    def __init__(self, monkeypatch, tasks):
        self.tasks = tasks
        self.kafka = pytest.importorskip("confluent_kafka")
        self.fetches = []
        watcher = SimpleNamespace(errors=[], extents={"sales-0": Extent(0, 0, "first")}, looks=1, starts={}, commits=[])
        watcher.problem = watcher.cluster = ""
        watcher.ident, watcher.stopped, watcher.stops, watcher.renewals = 1, Event(), None, 0
        watcher.has_failed = watcher.is_read_by_others = False
        watcher.join = lambda *given: None
        monkeypatch.setattr(self.kafka, "Consumer", self.make_consumer)
        monkeypatch.setattr(kafka_source, "Watcher", lambda *given: watcher)

    def make_consumer(self, settings):
        assigned = []
        return SimpleNamespace(
            consume=lambda limit, timeout: self.fetches.pop(0) if assigned and self.fetches else [],
            get_watermark_offsets=lambda at, cached: (0, self.kafka.OFFSET_INVALID),
            incremental_assign=assigned.extend,
            incremental_unassign=lambda partitions: assigned.clear(),
            close=lambda: None,
        )

    def open_source(self, builder, fields):
        return builder.source(
            KafkaSpout("sales", servers="127.0.0.1:1", event_time="at", **fields), parallelism=self.tasks
        )

    def append(self, sales):
        kafka, place = self.kafka, {"topic": "sales", "partition": 0}
        messages = [
            kafka.Message(**place, offset=sale["id"], value=json.dumps(sale).encode(), timestamp=(1, 0))
            for sale in sales
        ]
        end = kafka.Message(
            **place, offset=sales[-1]["id"] + 1, error=kafka.KafkaError(kafka.KafkaError._PARTITION_EOF)
        )
        self.fetches.append([*messages, end])


def run_job(source, job, check_values, of=None, tasks=1):
    """Return what a user sees of a run, the tasks of the aggregate, and the shortcuts that its rows took."""
    builder = StreamBuilder("sales", parallelism=tasks)
    fields = {"of": of} if of else {"outputs": list(Sale.__annotations__)}
    JOBS[job](source.open_source(builder, fields)).to("out", Collect())
    with LocalCluster(virtual_clock=True, check_values=check_values, raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        for sales in batched(make_sales(), 200, strict=True):  # only a key with a value absorbs rows
            source.append(sales)
            cluster.advance(0.3)
        cluster.advance(6)
        letters = [*running.dead_letters().letters, *running.dead_letters(late=True).letters]
        results = sorted(row for bolt in running.instances("out") for row in bolt.seen)
        results += sorted(map(repr, running.scan("step")))
        tasks = [task for task in running.statistics().tasks if task.component == "step"]
        shortcuts = cluster.do(observe_shortcuts)
    return (
        (results, sorted((one.component, repr(one.values)) for one in letters), sum(task.executed for task in tasks)),
        tasks,
        shortcuts,
    )


@pytest.fixture
def file(tmp_path):
    return File(tmp_path / "sales.jsonl")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("job", "of", "tasks"), [*((job, None, 1) for job in JOBS), ("agg", Sale, 1), ("min_by", Sale, 1), ("agg", None, 2)]
)
def test_nothing_differs_from_ordinary_calls(file, job, of, tasks):
    expected, _, shortcuts = run_job(file, job, True, of, tasks)
    assert shortcuts.absorbed == 0
    seen, _, shortcuts = run_job(file, job, "sample", of, tasks)
    assert shortcuts.absorbed > 0
    assert seen == expected


@pytest.mark.slow
@pytest.mark.parametrize(("job", "tasks"), [("agg", 1), ("sliding agg", 2), ("final", 2)])
def test_rows_from_kafka_skip_the_calls_of_both_steps(monkeypatch, job, tasks):
    expected, _, _ = run_job(Topic(monkeypatch, tasks), job, True, tasks=tasks)
    seen, _, shortcuts = run_job(Topic(monkeypatch, tasks), job, "sample", tasks=tasks)
    assert shortcuts.absorbed > 0
    assert shortcuts.skips_key_by
    assert seen == expected


def test_hot_keys_and_latency_include_absorbed_rows(file):
    _, (step,), shortcuts = run_job(file, "agg", "sample")
    assert shortcuts.absorbed > ROWS / 4
    assert step.latency.count > 0.9 * ROWS
    assert step.hot_keys == {"tea": pytest.approx(0.5, abs=0.2)}
