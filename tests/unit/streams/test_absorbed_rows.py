"""An aggregate gives the same results, dead letters and late rows whether or not the engine skips its calls."""

import json
import random
from dataclasses import dataclass
from itertools import batched

import pytest

from rainband import Bolt, LocalCluster, Tumbling
from rainband.sources import FileSpout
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
    return sales


def by_minute(sales, *key):
    return sales.key_by(*key or ["item"]).window(Tumbling(60), lateness_s=5)


JOBS = {
    "agg": lambda sales: by_minute(sales).agg(STATISTICS, name="step"),
    "two keys": lambda sales: by_minute(sales, "item", "shop").agg(STATISTICS, name="step"),
    "min_by": lambda sales: by_minute(sales).min_by("price", name="step"),
    "final": lambda sales: sales.key_by("item").max_by("price", name="step").final(),
    "filter": lambda sales: by_minute(sales.filter(lambda sale: sale["id"] % 5)).min_by("price", name="step"),
}


def count_absorbed(engine):
    workers = [worker for topology_id in engine.submitted_topologies for _, worker in engine.workers(topology_id)]
    return sum(bolt.stats.absorbed for worker in workers for bolt in worker.wiring.stateful.values())


def run_job(path, job, check_values, of=None, tasks=1):
    """Return what a user sees of a run, the tasks of the aggregate, and how many rows it has absorbed."""
    builder = StreamBuilder("sales", parallelism=tasks)
    path.write_text("")
    fields = {"of": of} if of else {"outputs": list(Sale.__annotations__)}
    JOBS[job](builder.source(FileSpout(path, event_time="at", follow=True, **fields), parallelism=1)).to(
        "out", Collect()
    )
    with LocalCluster(virtual_clock=True, check_values=check_values, raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        for sales in batched(make_sales(), 200, strict=True):  # only a key with a value absorbs rows
            with path.open("a") as file:
                file.writelines(json.dumps(sale) + "\n" for sale in sales)
            cluster.advance(0.3)
        cluster.advance(6)
        letters = [*running.dead_letters().letters, *running.dead_letters(late=True).letters]
        results = sorted(row for bolt in running.instances("out") for row in bolt.seen)
        results += sorted(map(repr, running.scan("step")))
        tasks = [task for task in running.statistics().tasks if task.component == "step"]
        absorbed = cluster.do(count_absorbed)
    return (
        (results, sorted((one.component, repr(one.values)) for one in letters), sum(task.executed for task in tasks)),
        tasks,
        absorbed,
    )


@pytest.fixture
def path(tmp_path):
    return tmp_path / "sales.jsonl"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("job", "of", "tasks"), [*((job, None, 1) for job in JOBS), ("agg", Sale, 1), ("min_by", Sale, 1), ("agg", None, 2)]
)
def test_nothing_differs_from_ordinary_calls(path, job, of, tasks):
    expected, _, absorbed = run_job(path, job, True, of, tasks)
    assert absorbed == 0
    seen, _, absorbed = run_job(path, job, "sample", of, tasks)
    assert absorbed > 0
    assert seen == expected


def test_hot_keys_and_latency_include_absorbed_rows(path):
    _, (step,), absorbed = run_job(path, "agg", "sample")
    assert absorbed > ROWS / 4
    assert step.latency.count > 0.9 * ROWS
    assert step.hot_keys == {"tea": pytest.approx(0.5, abs=0.2)}
