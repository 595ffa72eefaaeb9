"""One short run of what `make series` does at length."""

import pytest
from faults.series import run

pytestmark = pytest.mark.faults


def test_deploys_rescalings_drains_and_replays_with_kills_keep_every_result(tmp_path):
    found = run(tmp_path, 2, ["deploy", "rescale", "rollback", "drain"])
    assert found["equal"], found
