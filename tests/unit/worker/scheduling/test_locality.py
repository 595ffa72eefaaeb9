"""Shuffle keeps tuples in their worker, as far as even shares allow."""

from collections import Counter
from random import Random

import pytest

from kit.bench import Bench
from rainband import Bolt, LocalCluster, Spout, TopologyBuilder
from rainband.worker.scheduling.locality import HERE, TOLERANCE, divide


class Paced(Spout):
    """Each task repeats its list of how many rows a call emits."""

    outputs = ("sender",)
    calls = 0

    def __init__(self, paces):
        self.paces = paces

    def open(self, context):
        self.task, self.pace = context.task_id, self.paces[context.task_index]

    def next_tuple(self):
        self.calls += 1
        for _ in range(self.pace[self.calls % len(self.pace)]):
            self.emit([self.task], message_id=None)


class Where(Bolt):
    outputs = ("sender", "receiver")

    def prepare(self, context):
        self.task = context.task_id

    def execute(self, tup):
        self.emit([tup[0], self.task])


def shuffled(paces, workers, seconds=2):
    """The part of the tuples that crossed, and each task's tuples as a multiple of an even share."""
    builder = TopologyBuilder("near", config={"topology.workers": workers})
    builder.set_spout("rows", Paced(paces), parallelism=len(paces))
    builder.set_bolt("where", Where(), parallelism=workers).shuffle_grouping("rows")
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(seconds)
        place = {task.task: task.port for task in running.statistics().tasks}
        rows = running.emitted("where")
    later = rows[len(rows) // 4 :]  # at first no rates are known
    crossed = sum(place[sender] != place[receiver] for sender, receiver in later) / len(later)
    return crossed, [count * workers / len(rows) for count in Counter(receiver for _, receiver in rows).values()]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("paces", "workers", "least"),
    [([[1], [1]], 2, 0), ([[1]] * 3, 3, 0), ([[3], [1]], 2, 1 / 4), ([[1], [1]], 3, 1 / 3), ([[1], [0]], 2, 1 / 2)],
)
def test_only_the_surplus_of_a_worker_crosses(paces, workers, least):
    crossed, shares = shuffled(paces, workers)
    assert crossed == pytest.approx(least, abs=0.01)
    assert shares == pytest.approx([1] * workers, abs=0.03)


@pytest.mark.slow
def test_bursts_go_to_all_tasks():
    _, shares = shuffled([[1] * 499 + [600], [1]], 2)
    assert shares == pytest.approx([1, 1], abs=0.1)


@pytest.mark.parametrize("seed", range(50))
def test_together_the_workers_give_each_task_its_share(seed):
    random = Random(seed)
    workers = [f"worker{number}" for number in range(random.randint(2, 6))]
    rates = {worker: random.uniform(1, 1000) for worker in random.sample(workers, random.randint(2, len(workers)))}
    places = random.choices(workers, k=random.randint(2, 12))
    shares = [random.choice([1.0, 1.0, random.uniform(0.01, 1)]) for _ in places]
    received = [0.0] * len(places)
    for worker, rate in rates.items():
        seen = {name: HERE if name == worker else name for name in workers}
        parts = divide({seen[name]: one for name, one in rates.items()}, [seen[name] for name in places], shares)
        assert sum(parts) == pytest.approx(1)
        received = [got + rate * part for got, part in zip(received, parts, strict=True)]
    for got, share in zip(received, shares, strict=True):
        assert got <= (1 + TOLERANCE) * sum(rates.values()) * share / sum(shares) + 1e-6


def test_local_or_shuffle_follows_tasks_that_swap_workers():
    builder = TopologyBuilder("near")
    builder.set_spout("rows", Paced([[1, 0]]))
    builder.set_bolt("where", Where(), parallelism=2).local_or_shuffle_grouping("rows")
    bench = Bench(builder.create_topology(), 2, place=[0, 0, 1])
    bench.run(lambda: bench.total("where", "executed") > 0)
    bench.apply([0, 1, 0])
    bench.run(lambda: bench.total("where", "executed") > 10)
    (far,) = bench.look()[1].tasks  # it has executed the inbox that moved with it
    bench.run(lambda: bench.total("where", "executed") > 40)
    assert bench.look()[1].tasks[0].executed == far.executed
