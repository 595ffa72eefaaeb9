"""The laws of stateful.py and waiting.py hold for a StatefulBolt whose calls overlap across keys."""

import os
from dataclasses import replace
from multiprocessing import Pool
from pathlib import Path
from tempfile import TemporaryDirectory

from simulation.dense import little_memory, run_dense
from simulation.faults import draw_faults
from simulation.options import draw
from simulation.reports import report
from simulation.world import run

SEEDS = 200 if os.environ.get("RAINBAND_LONG") else 6


def run_densely(seed):
    """In turn with state in memory, with state on disk, and with holds and the other timers."""
    with TemporaryDirectory() as directory, little_memory():
        return run_dense(seed, Path(directory) if seed % 3 == 1 else None, waits=seed % 3 == 2, awaits=True)


def run_with_daemons(seed):
    drawn = draw(seed)
    faults = tuple(sorted({*drawn.faults, "kill_worker", ("rescale", "replace_topology")[seed % 2]}))
    options = replace(drawn, stateful=True, awaits=True, id_bits=62, faults=faults)
    return run(options, draw_faults(options))


def test_checkpoints_with_open_calls_are_consistent():
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_densely, range(1, SEEDS + 1), 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > SEEDS / 2


def test_state_stays_exact_in_faults_of_a_whole_cluster():
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_with_daemons, range(1, SEEDS + 1), 1)
    assert [report(outcome, shrink=False) for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > SEEDS / 2
