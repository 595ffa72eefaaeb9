"""Workers are killed while a slow sink merges its batches. The laws of stateful.py and at_least_once.py still hold."""

import asyncio
import os
from random import Random

import pytest

from rainband import Batch
from rainband.worker.bolts import sinks
from simulation.at_least_once import EarlyLoad
from simulation.dense import DenseCluster
from simulation.stateful import StatefulLoad, Store
from simulation.topologies import Trouble

SEEDS = range(1, 101 if os.environ.get("RAINBAND_LONG") else 5)
KILLS_MAX = 6


class SlowStore(Store):
    """Like a sink that writes in parts, it stores a batch's number before all its rows, and skips lower numbers."""

    allows_at_least_once = True

    def __init__(self, is_atomic, rows_max):
        self.is_atomic, self.rows_max = is_atomic, rows_max

    def _merged_rows_max(self):
        return self.rows_max

    def has_atomic_commits(self):
        return self.is_atomic

    def prepare(self, context):
        self.random = Random(context.task_id)

    async def write(self, tups, batch):
        name, begun = Batch(batch), self.oracle.begun
        if name.number < begun.get(name.writer, 0):
            return
        begun[name.writer] = name.number
        await asyncio.sleep(self.random.choice((0.1, 2, 6)))
        super().write(tups, batch)
        await asyncio.sleep(self.random.choice((0, 0, 3)))
        if self.random.random() < 0.1:
            raise Trouble("the reply is lost")


def run_with_kills(seed, early):
    """Kills come at a merge, or a few passes later. Returns the violations, and the number of these kills."""
    kills = []
    merge = sinks.merge_into_last

    def kill():
        if len(cluster.workers) == len(cluster.assignment.slots()) and len(kills) < KILLS_MAX:
            kills.append(cluster.random.choice(list(cluster.workers)))
            cluster.kill(kills[-1])

    def merge_and_kill(*arguments):
        merged = merge(*arguments)
        if merged is not None and cluster.random.random() < 0.3:
            cluster.later(cluster.random.choice((0, 0.5, 1, 2, 5)), kill)
        return merged

    with pytest.MonkeyPatch.context() as patch:
        commits = {"is_atomic": seed % 2 == 0, "rows_max": 25 if seed % 4 == 0 else None}
        patch.setattr(EarlyLoad if early else StatefulLoad, "sink", lambda load: SlowStore(**commits))
        patch.setattr(sinks, "merge_into_last", merge_and_kill)
        cluster = DenseCluster(seed, early=early)
        cluster.oracle.begun = {}
        cluster.play()
    for worker in cluster.workers.values():
        worker.offloop.close()
        worker.keeper.close()
    return cluster.violations[:1], len(kills)


@pytest.mark.parametrize("early", [False, True], ids=["exactly once", "at least once"])
def test_kills_during_merges_lose_and_repeat_nothing(early):
    outcomes = {seed: run_with_kills(seed, early) for seed in SEEDS}
    assert {seed: violations for seed, (violations, _) in outcomes.items() if violations} == {}
    assert sum(kills for _, kills in outcomes.values()) > len(SEEDS)
