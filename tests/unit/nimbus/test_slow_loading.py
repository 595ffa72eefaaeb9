"""Nimbus waits for a worker that is loading a component, and health names that component."""

import pytest

from kit.clusters import WALL, beat, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.heartbeats import WorkerState
from rainband.records.requests import GetStatistics, Rebalance, Submit


def after_a_minute(request=None, **fields):
    nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {"nimbus.task.launch.secs": 9}, 0.0, require_bundle=False)
    nimbus.handle(heartbeat(ports=(6700,)), 0.0, WALL)
    nimbus.handle(Submit("wc", word_count("wc", 1).encode()), 0.0, WALL)
    loading = beat("wc-1-1700000000", loading="count", in_flight=1, **fields)
    for second in range(1, 60):
        reply = nimbus.handle(heartbeat("a", loading), float(second), WALL + second)
        nimbus.tick(float(second))
        if second == 5 and request is not None:
            nimbus.handle(request, 5.0, WALL + 5)
    assert bool(reply.loading) == (loading.failures < 2)
    return nimbus.handle(GetStatistics("wc"), 60.0, WALL + 60)


@pytest.mark.parametrize("state", [WorkerState.STARTING, WorkerState.RUNNING])
def test_health_blames_nothing_else(state):
    now = after_a_minute(state=state, restarts=5, failures=1, note="signal 9")
    assert [(one.verdict, one.component) for one in now.health.findings] == [("degraded", "count")]
    assert now.diagnosis.component == "count"


@pytest.mark.parametrize(("failures", "status"), [(0, "REBALANCING"), (2, "ACTIVE")])
def test_a_rebalance_waits_unless_the_worker_keeps_failing(failures, status):
    assert after_a_minute(Rebalance("wc", 0.0), state=WorkerState.STARTING, failures=failures).status == status
