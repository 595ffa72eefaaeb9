"""Tuples that a ManualBolt holds count once, through kills, deploys and rescalings: see holding.py."""

import os
from functools import partial
from multiprocessing import Pool
from unittest.mock import patch

import pytest

from kit.placed import LONG
from simulation.dense import run_dense
from simulation.faults import draw_faults
from simulation.holding import BAD_DAYS
from simulation.options import Options, draw
from simulation.reports import report
from simulation.world import run

SEEDS = range(1, 101 if LONG else 4)


def run_with_daemons(seed):
    options = Options(
        seed,
        edition=draw(seed).edition,
        stateful=True,
        holds=True,
        roots=240,
        rate=15.0,
        safety_s=15.0,
        per_fault_s=3.0,
        faults=("kill_worker", "replace_topology", "rescale"),
    )
    return run(options, draw_faults(options))


def run_bad_day(name, seed):
    with patch("simulation.dense.HoldingLoad", BAD_DAYS[name]):
        return run_dense(seed, holds=True)


@pytest.mark.parametrize("name", BAD_DAYS)
def test_every_row_counts_once_after_a_long_time_in_which_the_bolt_could_finish_none(name):
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(partial(run_bad_day, name), SEEDS, 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []


def test_checkpoints_with_held_tuples_are_consistent():
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(partial(run_dense, holds=True), SEEDS, 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert any(outcome.restores for outcome in outcomes)


def test_held_tuples_count_once_in_faults_of_a_whole_cluster():
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_with_daemons, SEEDS, 1)
    assert [report(outcome, shrink=False) for outcome in outcomes if outcome.violation] == []
    assert any(outcome.restores for outcome in outcomes)
