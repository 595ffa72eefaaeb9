"""Nimbus waits for much state, but only while something moves."""

from rainband.nimbus.checkpointing.savepoints import PAUSE_S, Savepoints
from rainband.records.heartbeats import WorkerHeartbeat, WorkerState


def test_a_savepoint_waits_as_long_as_a_worker_gets_on_with_its_files():
    savepoints = Savepoints()
    savepoints.begin("job", 30.0, None)
    for now in range(0, 700, 10):
        savepoints.hear(WorkerHeartbeat("job", 1, 1, 1, 1, WorkerState.RUNNING, state_progress=min(now, 600)), now)
        assert savepoints.is_stuck("job", now) == (now > 600 + PAUSE_S)
