"""Stateful bolts that block, most of them on real threads."""

from __future__ import annotations

import sys
import threading
from collections import Counter

import pytest

from kit.waiting import KEYS, WRITTEN, Events, Written, drain, written
from rainband import LocalCluster, Operator, State, StatefulBolt, TopologyBuilder
from rainband.state.disk.cached_rows import CachedRows
from rainband.worker.checkpointing.disk.memory_budget import MemoryBudget

ENTERED, RELEASED = threading.Event(), threading.Event()
PATIENCE_S = 60


class Stuck(StatefulBolt):
    blocking = True
    total = State(0)

    def execute(self, tup):
        self.total += 1
        if tup["at"] == 20:
            ENTERED.set()
            assert RELEASED.wait(PATIENCE_S)


@pytest.mark.slow
def test_a_call_that_blocks_stops_neither_other_bolts_nor_checkpoints_and_counts_once():
    builder = TopologyBuilder("stuck", {"topology.checkpoint.interval.secs": 0.05})
    builder.set_spout("events", Events(70))
    builder.set_bolt("stuck", Stuck()).fields_grouping("events", ["key"])
    builder.set_bolt("written", Written()).shuffle_grouping("events")
    for each in (WRITTEN, ENTERED, RELEASED):
        each.clear()
    with LocalCluster() as cluster:
        running = cluster.submit(builder.create_topology())
        assert ENTERED.wait(PATIENCE_S)
        running.wait_until(lambda _: len(written()) == 70, PATIENCE_S)
        assert running.state("stuck", "k6") == {"total": 2}
        cluster.kill_worker()
        RELEASED.set()
        running.wait_drained(PATIENCE_S)
        assert [running.state("stuck", f"k{key}") for key in range(KEYS)] == [{"total": 10}] * KEYS


class Toggles(Operator):
    """Adds and deletes many rows in each call, and returns to them, while checkpoints copy them."""

    def __init__(self, bolt):
        super().__init__(bolt)
        self.waits = False

    def receive_batch(self, tups):
        assert threading.current_thread().name.startswith("rainband-executor")
        for tup in tups:
            self.scope.select(tup)
            self.scope.enter(tup["at"] % 41)
            self.bolt.seen = (self.bolt.seen + 1) % 3
            self.bolt.emit([tup["at"], self.bolt.seen])


class Toggling(StatefulBolt, operator=Toggles):
    outputs = ("at", "seen")
    blocking = True
    seen = State(0)


@pytest.mark.slow
@pytest.mark.parametrize("on_disk", [False, True])
def test_state_is_exact_while_the_loop_copies_and_evicts_it(on_disk, monkeypatch):
    total, reads = 2000, []
    config = {"topology.checkpoint.interval.secs": 0.01, "topology.batch.size": 400, "topology.max.spout.pending": 4}
    if on_disk:
        config["topology.state.memory.mb"] = 16
        read = CachedRows.read
        monkeypatch.setattr(MemoryBudget, "enforce", lambda budget: [rows.evict(1000) for rows in budget.caches])
        monkeypatch.setattr(CachedRows, "read", lambda rows, key: reads.append(key) or read(rows, key))
    builder = TopologyBuilder("toggles", config)
    builder.set_spout("events", Events(total, per_call=30))
    builder.set_bolt("toggles", Toggling(), 2).fields_grouping("events", ["key"])
    builder.set_bolt("written", Written()).shuffle_grouping("toggles")
    WRITTEN.clear()
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-4)
    try:
        with LocalCluster() as cluster:
            running = cluster.submit(builder.create_topology())
            running.wait_until(lambda _: len(written()) > total / 4, PATIENCE_S)
            cluster.kill_worker()
            running.wait_drained(PATIENCE_S)
    finally:
        sys.setswitchinterval(interval_s)
    assert Counter(written()) == Counter((n, (n // (41 * KEYS) + 1) % 3) for n in range(total))
    assert bool(reads) == on_disk


class Asks(Toggles):
    def receive_batch(self, tups):
        self.bolt.calls += 1
        for tup in tups:
            self.bolt.emit([tup["at"]])
        if not RELEASED.is_set():
            raise ConnectionError("the table is down")


class Asking(StatefulBolt, operator=Asks):
    outputs = ("at",)
    blocking = True
    waits_out = (ConnectionError,)
    calls = 0


def test_rows_wait_in_order_for_the_end_of_an_outage_and_a_deploy_takes_them_along():
    builder = TopologyBuilder("asks")
    builder.set_spout("events", Events(5))
    builder.set_bolt("asks", Asking()).global_grouping("events")
    builder.set_bolt("written", Written()).shuffle_grouping("asks")
    for each in (WRITTEN, RELEASED):
        each.clear()
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(20)
        assert 10 < running.instances("asks")[0].calls < 20
        assert "the table is down" in running.statistics().health.findings[0].text
        running = cluster.submit(builder.create_topology(), replace=True)
        cluster.advance(2)
        RELEASED.set()
        drain(cluster, running)
        assert written() == [(n,) for n in range(5)]
