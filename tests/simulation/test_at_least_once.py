"""At least once loses nothing, and no batch name is used again for other rows: the laws of at_least_once.py."""

from __future__ import annotations

import os
from dataclasses import replace
from multiprocessing import Pool

from simulation.dense import DenseOutcome, run_dense
from simulation.faults import draw_faults
from simulation.options import draw
from simulation.reports import report
from simulation.world import Outcome, run

SEEDS = 200 if os.environ.get("RAINBAND_LONG") else 8


def run_densely(seed: int) -> DenseOutcome:
    return run_dense(seed, early=True)


def run_with_daemons(seed: int) -> Outcome:
    """The faults of the seed, and some that leave stale workers or hand batches over to other tasks."""
    drawn = draw(seed)
    more = ("stop_host", "isolate", "rescale", "replace_topology")[seed // 2 % 4]
    faults = tuple(sorted({*drawn.faults, "kill_worker", more}))
    options = replace(drawn, stateful=True, at_least_once=True, id_bits=62, faults=faults)
    return run(options, draw_faults(options))


def test_nothing_is_lost_in_many_restores() -> None:
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_densely, range(1, SEEDS + 1), 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > SEEDS / 2


def test_nothing_is_lost_in_faults_of_a_whole_cluster() -> None:
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_with_daemons, range(1, SEEDS + 1), 1)
    assert [report(outcome, shrink=False) for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > SEEDS / 2
