"""Rows wait in queues for longer than the message timeout. Without faults none times out, and all laws hold."""

from dataclasses import replace

import pytest

from rainband.worker.scheduling.queue_waits import QueueWaits
from simulation.campaign import draw_faults, run
from simulation.options import EDITION, Options
from simulation.processes import WorkerProcess

CONGESTED = Options(1, EDITION, roots=60, rate=1000.0, pass_s=0.1, timeout_s=2.0, safety_s=12.0)


@pytest.fixture(autouse=True)
def _one_call_per_pass(monkeypatch):
    """Until the faults end, because the laws about recovery expect bolts of the usual speed."""
    make_pass = WorkerProcess.run

    def slow_pass(process):
        if process.worker is not None and process.world.phase == "safety":
            for bolt in process.worker.wiring.bolts():
                bolt.budget = 1
        make_pass(process)

    monkeypatch.setattr(WorkerProcess, "run", slow_pass)


@pytest.mark.parametrize("faults", [(), ("kill_worker", "stop_worker")], ids=["calm", "faults"])
@pytest.mark.parametrize("ackers", [-1, 1])
def test_long_queues_break_no_law(ackers, faults):
    options = replace(CONGESTED, ackers=ackers, faults=faults)
    assert not run(options, draw_faults(options)).violation


def test_these_rows_would_time_out_if_the_wait_counted(monkeypatch):
    monkeypatch.setattr(QueueWaits, "is_due", lambda self, now: False)
    assert "timed out in a run without faults" in run(CONGESTED, []).violation
