"""Fixed seeds and all that failed once break no law; one seed makes one trace; a few planted bugs must be found.

With RAINBAND_LONG there are 200 seeds instead of 20. `make soak WHAT=simulation ARGS="--seeds 5000"` runs more. With
`--checkpoints 1000000` it takes that many checkpoints, and with `--bugs` it looks for all planted bugs.
"""

from __future__ import annotations

import os
import subprocess
import sys
from multiprocessing import Pool
from pathlib import Path

import pytest

import rainband.build
from kit.placed import LONG
from kit.sampling import read_turn
from simulation.campaign import run_checked, run_known, run_seed
from simulation.corpus import CORPUS, read_corpus
from simulation.dense import run_dense, run_on_disk
from simulation.faults import Fault
from simulation.hunt import hunt
from simulation.reports import report
from simulation.shrink import ddmin

ROOT = Path(__file__).resolve().parent.parent.parent
SEEDS = 200 if LONG else 20
NEW_SEEDS = 4
FAILED_DENSE = (142, 953, 1063)
QUICK_BUGS = (
    "edge_ids_are_zero", "slots_are_given_twice", "timeouts_come_early", "writes_are_not_synced",
    "acks_come_before_the_manifest", "slots_enter_a_generation_twice",
)  # fmt: skip


@pytest.mark.parametrize("first", range(1, SEEDS + 1, SEEDS // 4))
def test_fixed_seeds_break_no_law(first: int) -> None:
    seeds = range(first, first + SEEDS // 4)
    with Pool(os.cpu_count()) as pool:
        bad = [outcome for outcome, _ in pool.imap_unordered(run_checked, seeds, 2) if outcome.violation]
    assert not bad, "\n".join(report(outcome, shrink=True) for outcome in bad[:3])


def test_new_seeds_of_this_turn_break_no_law() -> None:
    first = 2_000_000 + NEW_SEEDS * read_turn()
    seeds = range(first, first + NEW_SEEDS)
    with Pool(os.cpu_count()) as pool:
        bad = [outcome for outcome, _ in pool.map(run_checked, seeds, 1) if outcome.violation]
        bad_checkpoints = [outcome for outcome in pool.map(run_dense, seeds, 1) if outcome.violation]
    assert not bad, "\n".join(report(outcome, shrink=True) for outcome in bad[:3])
    assert bad_checkpoints == []


@pytest.mark.parametrize("seed", FAILED_DENSE)
def test_checkpoints_and_restores_are_consistent_for_seeds_that_failed_once(seed: int) -> None:
    assert not run_dense(seed).violation


def test_checkpoints_and_restores_are_consistent() -> None:
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_dense, range(1, 44), 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.checkpoints for outcome in outcomes) > 600
    assert sum(outcome.restores for outcome in outcomes) > 30


def test_checkpoints_and_restores_are_consistent_with_state_on_disk() -> None:
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_on_disk, range(1, 7), 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > 10


def test_holds_other_timers_blocking_calls_and_failures_break_no_law() -> None:
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.starmap(run_dense, [(seed, None, True) for seed in range(1, 9)], 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.restores for outcome in outcomes) > 20


@pytest.mark.parametrize("part", range(3))
def test_seeds_that_failed_once_do_not_fail_again(part: int) -> None:
    corpus = read_corpus(CORPUS.read_text(encoding="utf-8"))
    assert len({known.seed for known in corpus}) == len(corpus) > 10
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_known, corpus[part::3], 1)
    bad = [outcome for outcome in outcomes if outcome.violation]
    assert not bad, "\n".join(report(outcome, shrink=True) for outcome in bad[:3])


@pytest.mark.skipif(not LONG, reason="set RAINBAND_LONG=1")
def test_a_long_run_with_state_on_disk_ends_in_time() -> None:
    outcome = run_seed(1, edition=10, stateful=True)
    assert not outcome.violation, report(outcome, shrink=False)


def test_one_seed_makes_one_trace_whatever_the_hashes_of_strings() -> None:
    code = "import sys; sys.path.insert(0, 'tests'); from simulation.campaign import run_seed; print(run_seed(7).hash)"
    hashes = {
        subprocess.run(
            [sys.executable, "-c", code],
            cwd=ROOT,
            env={**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": os.pathsep.join(sys.path)},
            capture_output=True,
            text=True,
            check=True,
        ).stdout.strip()
        for seed in ("0", "1", "4711")
    }
    assert hashes == {run_seed(7).hash}


@pytest.mark.skipif(rainband.build.compiled(), reason="compiled classes cannot be changed")
def test_planted_bugs_are_found() -> None:
    with Pool(os.cpu_count(), maxtasksperchild=1) as pool:
        found = pool.map(hunt, [(name, 1) for name in QUICK_BUGS], 1)
    assert [one.name for one in found if not one.seed] == []


def test_shrinking_keeps_just_what_matters() -> None:
    faults = [Fault(float(number), "cut", 1.0, number, 0, 0.5) for number in range(20)]
    assert ddmin(faults, lambda some: {3, 11} <= {fault.number for fault in some}) == [faults[3], faults[11]]
