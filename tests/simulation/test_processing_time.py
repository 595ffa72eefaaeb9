"""Jobs without event times run on hosts whose clocks disagree, through kills, deploys, pauses and a clock set back.

P1 each row is counted once, in a window and in the window of windows below it
P2 no row is late
P3 a window closes once the slowest clock has reached its end, unless the job was being disturbed
"""

import asyncio
from random import Random
from types import SimpleNamespace

import pytest

from kit.placed import LONG
from rainband import Bolt, LocalCluster, ReliableSpout, Sessions, Sink, TopologyBuilder, Tumbling, WindowedBolt
from rainband.worker.watermarks.exchange import WatermarkExchange
from rainband.worker.wiring import Wiring

WORLD = SimpleNamespace()
SPOUT_TASKS = 3
CALL_S = 0.05
PROMPT_S = CALL_S + 0.2  # four messages through the hub, for each of two windows
RECOVERY_S = 4.0


class Log(ReliableSpout):
    """Its last task never has a row."""

    outputs = ("key",)

    def open(self, context):
        self.next = context.task_index if context.task_index < SPOUT_TASKS - 1 else len(WORLD.rows)

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position

    def next_tuple(self):
        if self.next < len(WORLD.rows) and WORLD.rows[self.next][0] <= WORLD.cluster.now:
            self.emit([WORLD.rows[self.next][1]], message_id=self.next)
            self.next += SPOUT_TASKS - 1


class Slow(Bolt):
    outputs = ("key",)

    async def execute(self, tup):
        await asyncio.sleep(WORLD.random.uniform(0, CALL_S))
        self.emit(tup.values)


class Count(WindowedBolt):
    outputs = ("key", "start", "rows")

    def __init__(self, window):
        self.window = window

    def execute_window(self, window):
        WORLD.fired.append((window.end - WORLD.slowest_s - WORLD.offset_s, WORLD.cluster.now))
        self.emit([self.key, window.start, sum(tup.get("rows", 1) for tup in window.tuples)])


class Store(Sink):
    def write(self, tups, batch):
        WORLD.batches[str(batch)] = [(tup.component, *tup.values) for tup in tups]


def topology(window, workers):
    config = {"topology.workers": workers, "topology.checkpoint.interval.secs": 1, "topology.spout.wait.ms": 20}
    builder = TopologyBuilder("job", config)
    builder.set_spout("log", Log(), parallelism=SPOUT_TASKS)
    builder.set_bolt("slow", Slow(), parallelism=workers).shuffle_grouping("log")
    builder.set_bolt("count", Count(window), parallelism=workers).fields_grouping("slow", ["key"])
    builder.set_bolt("total", Count(Tumbling(1.3))).global_grouping("count")
    builder.set_bolt("store", Store()).shuffle_grouping("count").shuffle_grouping("total")
    return builder.create_topology()


@pytest.fixture(autouse=True)
def skewed_hosts(monkeypatch):
    plain_init = Wiring.__init__

    def init(wiring, *arguments, **options):
        plain_init(wiring, *arguments, **options)
        skew_s = WORLD.random.choice([WORLD.slowest_s, -WORLD.slowest_s])
        wiring.wall = lambda: WORLD.cluster.now + WORLD.offset_s + skew_s

    monkeypatch.setattr(Wiring, "__init__", init)
    # On a virtual clock, watermarks would otherwise never pass through a hub.
    monkeypatch.setattr(
        "rainband.worker.task_watermarks.WatermarkExchange", lambda plan, at, _: WatermarkExchange(plan, at)
    )


def disturb(trouble, running, job):
    cluster = WORLD.cluster
    if trouble == "kill":
        cluster.kill_worker(WORLD.random.choice(["log", "count"]))
    elif trouble == "deploy":
        return cluster.submit(job, replace=True)
    elif trouble == "pause":
        running.deactivate()
        cluster.advance(1.2)
        running.activate()
    else:
        WORLD.offset_s -= 1.5
    return running


@pytest.mark.parametrize("seed", range(120 if LONG else 3))
def test_rows_count_once_and_results_come_on_time(seed):
    random = Random(seed)
    arrivals = [random.uniform(1, 20) for _ in range(25)] + [random.uniform(20, 22) for _ in range(3)]
    rows = [(at, random.choice("xyz")) for at in sorted(arrivals)]
    vars(WORLD).update(random=random, rows=rows, slowest_s=(-0.3, -3, 0)[seed % 3], offset_s=1000, fired=[], batches={})
    job = topology((Tumbling(0.7), Sessions(0.4))[seed % 2], workers=(4, 2, 1, 4, 3)[seed % 5])
    disturbed = []
    with LocalCluster(virtual_clock=True, seed=seed, check_values=False) as WORLD.cluster:
        cluster = WORLD.cluster
        running = cluster.submit(job)
        for trouble in random.sample(["kill", "kill", "deploy", "pause", "set back"], 3):
            cluster.advance(random.uniform(2, 3.2))
            began = cluster.now
            running = disturb(trouble, running, job)
            disturbed.append((began, cluster.now + RECOVERY_S))
        cluster.advance(26 - 2 * WORLD.slowest_s - cluster.now)
        assert running.statistics().late == 0
        results = [row for batch in WORLD.batches.values() for row in batch]
    for name in ("count", "total"):
        assert sum(count for component, *_, count in results if component == name) == len(rows)
    assert len({row[:3] for row in results}) == len(results)
    delays = [at - due for due, at in WORLD.fired if not any(began <= at <= end for began, end in disturbed)]
    assert delays
    assert max(delays) < PROMPT_S
