"""Each task applies each broadcast once, through kills, deploys and rescalings: the law of broadcasts.py."""

from multiprocessing import Pool
from unittest.mock import patch

import pytest

from kit.placed import LONG
from rainband.runtime.checkpoints.key_group_assignments import BroadcastHeirs
from simulation.faults import draw_faults
from simulation.options import Options, draw
from simulation.reports import report
from simulation.world import run


def run_seed(seed):
    options = Options(
        seed,
        edition=draw(seed).edition,
        stateful=True,
        broadcasts=True,
        on_disk=seed % 2 == 0,
        roots=240,
        rate=15.0,
        safety_s=15.0,
        per_fault_s=3.0,
        faults=("kill_worker", "replace_topology", "rescale"),
    )
    return run(options, draw_faults(options))


def run_with_a_planted_bug(seed):
    find = BroadcastHeirs.find

    def find_and_forget_the_backlog(heirs, *arguments):
        tasks = find(heirs, *arguments)
        heirs.behind.clear()
        return tasks

    with patch.object(BroadcastHeirs, "find", find_and_forget_the_backlog):
        return run_seed(seed)


@pytest.mark.parametrize("seed", range(1, 61 if LONG else 3))
def test_each_task_has_each_broadcast_once(seed):
    with Pool(1) as pool:
        outcome = pool.apply(run_seed, [seed])
    assert not outcome.violation, report(outcome, shrink=False)
    assert outcome.checkpoints


def test_the_law_catches_shared_state_from_another_task():
    with Pool(1) as pool:
        assert any("B1" in pool.apply(run_with_a_planted_bug, [seed]).violation for seed in range(1, 7))
