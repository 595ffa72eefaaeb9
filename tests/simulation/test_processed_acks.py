"""No ack comes early, through kills and deploys: the laws of processed_acks.py."""

import os
from dataclasses import replace
from multiprocessing import Pool
from unittest.mock import patch

from simulation import processed_acks
from simulation.dense import run_dense
from simulation.faults import draw_faults
from simulation.options import draw
from simulation.reports import report
from simulation.world import run

SEEDS = range(1, 101 if os.environ.get("RAINBAND_LONG") else 5)


def run_densely(seed):
    return run_dense(seed, acks_processed=True)


def run_with_the_default_ack(seed):
    build = processed_acks.ProcessedLoad._build

    def build_with_default(load, number):
        return build(load, number).with_config({"topology.spout.ack": "saved"})

    with patch.object(processed_acks.ProcessedLoad, "_build", build_with_default):
        return run_densely(seed)


def run_with_daemons(seed):
    drawn = draw(seed)
    faults = tuple(sorted({*drawn.faults, "kill_worker", ("rescale", "replace_topology")[seed % 2]}))
    options = replace(drawn, stateful=True, acks_processed=True, id_bits=62, faults=faults)
    return run(options, draw_faults(options))


def test_no_ack_is_early_in_many_restores():
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_densely, SEEDS, 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > len(SEEDS) / 2


def test_no_ack_is_early_in_faults_and_deploys_of_a_whole_cluster():
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_with_daemons, SEEDS, 1)
    assert [report(outcome, shrink=False) for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > len(SEEDS) / 2


def test_the_laws_catch_the_default_ack():
    with Pool(1) as pool:
        assert pool.apply(run_with_the_default_ack, [1]).violation.startswith("P1")
