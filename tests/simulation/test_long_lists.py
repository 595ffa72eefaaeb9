"""Every checkpoint has the right long lists, although most save only their edits or a few pieces."""

import os
from functools import partial
from multiprocessing import Pool

import pytest

from kit.placed import LONG
from simulation.dense import run_dense, run_mirrored, run_on_disk


@pytest.mark.parametrize("run", [run_dense, run_mirrored, run_on_disk])
def test_lists_survive_kills_and_lost_confirmations(run):
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(partial(run, lists=True), range(1, 41) if LONG else [2, 3], 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert all(outcome.checkpoints for outcome in outcomes)
