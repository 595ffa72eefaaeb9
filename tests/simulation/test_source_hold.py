"""Steps with parallelism="source" keep each partition in order through outages, kills, deploys and rescalings.

With RAINBAND_LONG there are 100 runs instead of 2.
"""

from random import Random
from types import SimpleNamespace

import pytest

from kit.placed import LONG
from rainband import LocalCluster, Tumbling
from rainband.sources import Reader, Source, SourceSpout
from rainband.streams import StreamBuilder

PARTITIONS = [f"p{index}" for index in range(5)]
WORLD = SimpleNamespace()


class Partitions(Source):
    def __init__(self, blocking):
        self.blocking = blocking

    def partitions(self):
        return PARTITIONS

    def open(self, partition, position):
        return PartitionReader(partition, position or 0)


class PartitionReader(Reader):
    def __init__(self, name, position):
        self.name = name
        self.position = position

    def read(self, limit):
        numbers = range(self.position, WORLD.rows)[:limit]
        self.position += len(numbers)
        return [(self.name, n) for n in numbers]


def call(step, row):
    if (step, row["key"], row["n"]) in WORLD.failing:
        raise ConnectionError("refused")
    return {"key": row["key"], "n": row["n"]}


def parse(row):
    return call("parse", row)


async def check(row):
    return call("check", row)


def job(random, blocking):
    config = {
        "topology.workers": random.randint(2, 3),
        "topology.checkpoint.interval.secs": 0.5,
        "topology.spout.wait.ms": 100,
    }
    builder = StreamBuilder("shop", config, parallelism=2)
    spout = SourceSpout(Partitions(blocking), outputs=["key", "n"], event_time="n")
    spout.idle_s = 1000
    rows = builder.source(spout, name="rows", parallelism=random.randint(1, 4))
    options = {"parallelism": random.choice(["source"] * 4 + [None]), "max_retries": 1000, "retry_delay_max_s": 1}
    checked = rows.map(parse, **options).map(check, **options)
    checked.key_by("key").map_with_state(lambda seen, row: ([*seen, row["n"]], None), start=list, name="keep")
    rows.key_by("key").window(Tumbling(2), lateness_s=100).count()
    return builder.create_topology()


@pytest.mark.parametrize("seed", range(100 if LONG else 2))
def test_partitions_stay_in_order(seed):
    random = Random(seed)
    blocking = random.random() < 0.3
    vars(WORLD).update(rows=0, failing=set())
    with LocalCluster(virtual_clock=True, check_values=False, raise_errors=False, seed=seed) as cluster:
        running = cluster.submit(job(random, blocking))
        for _ in range(5):
            if random.random() < 0.4:
                WORLD.failing.clear()
            WORLD.failing |= {
                (random.choice(["parse", "check"]), key, WORLD.rows) for key in random.sample(PARTITIONS, 2)
            }
            WORLD.rows += 3
            cluster.advance(random.choice([0.05, 0.7, 1.5]))
            statistics = running.statistics()
            fault = random.random()
            if fault < 0.35:
                running = cluster.submit(job(random, blocking), replace=True, wait_s=0.2)
            elif fault < 0.6:
                running.rebalance(parallelism={"rows": statistics.components["rows"].tasks + 1}, wait_s=0.2)
            elif statistics.workers_running == statistics.workers_wanted:
                cluster.kill_worker(random.choice(["rows", "parse", "check", "keep"]))
        WORLD.failing.clear()

        def arrived():
            return [running.state("keep", key).get("state", []) for key in PARTITIONS]

        running.wait_until(lambda _: all(len(rows) >= WORLD.rows for rows in arrived()), 120)
        assert arrived() == [list(range(WORLD.rows))] * len(PARTITIONS)
        cluster.close(timeout_s=0)
