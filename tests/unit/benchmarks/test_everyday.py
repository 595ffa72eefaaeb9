"""The input of `everyday` grows until its runs cover enough checkpoints."""

import pytest

from benchmarks.backlogs import Cost
from benchmarks.everyday import inputs
from benchmarks.everyday.measure import write_backlog


@pytest.mark.parametrize(
    ("rows_per_checkpoint", "files_max", "rows"), [(2, 100, 16), (4, 100, 28), (10, 200, 112), (4, 5, 5)]
)
def test_a_faster_machine_gets_a_longer_backlog(rows_per_checkpoint, files_max, rows, tmp_path, monkeypatch):
    monkeypatch.setattr(inputs, "ORDERS_PER_FILE", 1)

    def run(form, job, backlog):
        return Cost(cpu_s=1.0, checkpoints=backlog.rows // rows_per_checkpoint)

    assert write_backlog("window", tmp_path, files_max, run).rows == rows
