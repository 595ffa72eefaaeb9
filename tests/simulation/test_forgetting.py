"""No source forgets an unfinished row, through crashes, deploys, kills and new leaders: the laws of forgetting.py."""

import os
from dataclasses import replace
from multiprocessing import Pool

import pytest

import rainband.build
from kit.placed import LONG
from simulation.dense import run_dense
from simulation.faults import draw_faults
from simulation.forgetting import ACKS, LATE_ACKS, OFFSETS
from simulation.hunt import hunt
from simulation.options import draw
from simulation.reports import report
from simulation.world import run

SEEDS = range(1, 101 if LONG else 4)
BUGS = ("offsets_are_committed_at_the_checkpoint", "a_kill_waits_only_for_the_message_timeout")


def run_densely(seed, forgets):
    return run_dense(seed, forgets=forgets, paced=seed % 3 == 0)


def run_with_daemons(seed, forgets, faults):
    """The cluster and the network of the seed, with these faults. Its workers sleep, because its source is endless."""
    options = replace(
        draw(seed),
        stateful=True,
        forgets=forgets,
        faults=faults,
        nimbuses=3,
        topologies=1,
        roots=120,
        rate=15.0,
        safety_s=12.0,
        per_fault_s=1.5,
        paced=seed % 4 == 1,
        sleeps=True,
        id_bits=62,
    )
    return run(options, draw_faults(options))


@pytest.mark.parametrize("forgets", [OFFSETS, LATE_ACKS])
def test_only_finished_rows_are_forgotten_in_many_restores(forgets):
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.starmap(run_densely, [(seed, forgets) for seed in SEEDS], 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > len(SEEDS) / 2


def test_offsets_pass_only_finished_rows_in_deploys_and_changes_of_leader():
    faults = ("kill_nimbus", "kill_topology", "kill_worker", "replace_topology", "rescale", "stop_host")
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.starmap(run_with_daemons, [(seed, OFFSETS, faults) for seed in SEEDS], 1)
    assert [report(outcome, shrink=False) for outcome in outcomes if outcome.violation] == []
    assert any(outcome.restores for outcome in outcomes)


def test_a_kill_finishes_acked_rows_although_workers_and_leaders_die():
    faults = ("finish_topology", "kill_nimbus", "kill_worker")
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.starmap(run_with_daemons, [(seed, ACKS, faults) for seed in SEEDS], 1)
    assert [report(outcome, shrink=False) for outcome in outcomes if outcome.violation] == []
    assert any(outcome.restores for outcome in outcomes)


def test_a_kill_with_a_short_wait_keeps_the_rows_that_it_leaves():
    faults = ("kill_topology", "kill_worker")
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.starmap(run_with_daemons, [(seed, ACKS, faults) for seed in SEEDS], 1)
    assert [report(outcome, shrink=False) for outcome in outcomes if outcome.violation] == []


@pytest.mark.skipif(rainband.build.compiled(), reason="compiled classes cannot be changed")
def test_the_laws_catch_planted_bugs():
    with Pool(os.cpu_count(), maxtasksperchild=1) as pool:
        hunts = pool.map(hunt, [(name, 1) for name in BUGS], 1)
    assert [each.violation[:2] for each in hunts] == ["F1", "F4"]
