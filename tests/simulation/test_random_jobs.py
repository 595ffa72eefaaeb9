"""Whatever dies, moves or starts again, a job with state gives what it gives undisturbed.

With RAINBAND_LONG there are 2,000 jobs instead of 20. `-k "[17]"` runs the one of seed 17.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from random import Random
from typing import Any

import pytest

from kit.pieces import tiny_pieces
from kit.placed import LONG
from rainband import LocalCluster, UsageError, complete_topology
from simulation.random_jobs import Store, job


@pytest.mark.parametrize("seed", range(2000 if LONG else 10))
def test_whatever_happens_the_results_are_the_same(seed: int, tmp_path: Path) -> None:
    undisturbed = complete_topology(job(seed, "undisturbed")).state("end")["rows"]
    with tiny_pieces(rows_share=0.05):
        stored = disturbed(seed, tmp_path)
    assert sorted(stored["end"], key=repr) == sorted(undisturbed, key=repr)
    assert sorted(stored["store"], key=repr) == sorted(undisturbed, key=repr)


def disturbed(seed: int, directory: Path) -> dict[str, list[Any]]:
    """Run the job while its workers die and it moves. Returns what came to its two ends."""
    rng = Random(f"trouble {seed}")
    run = f"disturbed {seed}"
    with LocalCluster(virtual_clock=True, seed=seed) as cluster:
        running = cluster.submit(job(seed, run))
        for number in range(rng.choice([2, 5, 9])):
            cluster.advance(rng.choice([0.01, 0.05, 0.2, 0.5, 1.1]))
            trouble = rng.choice(["death", "death", "death", "move", "more tasks", "pause", "savepoint", "new version"])
            if trouble == "death":
                with contextlib.suppress(UsageError):  # the last one may have left no worker yet
                    cluster.kill_worker()
            elif trouble == "move":
                running.rebalance(workers=rng.choice([1, 2, 3]))
            elif trouble == "more tasks":
                bolt = rng.choice([each for each in running.statistics().components.values() if each.kind == "bolt"])
                running.rebalance(parallelism={bolt.component: bolt.tasks + 1}, wait_s=rng.choice([0, None]))
            elif trouble == "pause":
                running.deactivate()
                cluster.advance(0.5)
                running.activate()
            elif trouble == "savepoint":
                running.savepoint(directory / str(number))
            else:
                running.kill(savepoint=directory / str(number))
                running = cluster.submit(job(seed, run, version=number), start_from=directory / str(number))
        running.wait_drained(120)
        end = running.state("end")["rows"]
    return {"end": end, "store": [row for batch in Store.stored.pop(run).values() for row in batch]}
