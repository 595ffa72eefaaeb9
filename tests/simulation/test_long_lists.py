"""Every checkpoint has the right long lists, although most save only their edits."""

import pytest

from kit.placed import LONG
from simulation.dense import run_dense, run_mirrored


@pytest.mark.parametrize("seed", range(1, 41) if LONG else [2, 3])
def test_lists_survive_kills_and_lost_confirmations(seed):
    outcomes = [run_dense(seed, lists=True), run_mirrored(seed, lists=True)]
    assert [outcome.violation for outcome in outcomes] == ["", ""]
    assert all(outcome.checkpoints for outcome in outcomes)
