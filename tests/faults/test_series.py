"""One short run of what `make soak WHAT=series` does at length."""

import pytest
from faults.series import run

pytestmark = pytest.mark.faults


def test_deploys_rescalings_and_drains_with_kills_keep_every_result(tmp_path):
    found = run(tmp_path, 2, ["deploy", "rescale", "rollback", "drain"], damaged_share=0.0)
    assert found["equal"], found
    assert "round 1 of the copy of its state" in (tmp_path / "nimbus.log").read_text()
    assert found["failed_preloads"] == []
