"""Topologies that fail instead of making dead letters."""

from __future__ import annotations

import pytest

from kit.waiting import WRITTEN, Events, Written, drain, written
from rainband import (
    Bolt,
    FailTopology,
    InvalidTopology,
    LocalCluster,
    TopologyBuilder,
    TopologyFailed,
    complete_topology,
)

FAILS = {"topology.fail.on.dead.letter": True}
ROWS = 200
BROKEN: set[str] = set()


class Picky(Bolt):
    outputs = ("at", "text")
    max_retries = 2

    def prepare(self, context):
        self.context = context

    def execute(self, tup):
        is_bad = tup["at"] == 150
        if "all" in BROKEN or (is_bad and "raises" in BROKEN):
            raise ValueError("no such currency")
        if is_bad and "asks" in BROKEN:
            raise FailTopology("the books do not balance") from KeyError("cause")
        if is_bad and "gives up" in BROKEN:
            self.context.dead_letter(tup.values, "too odd", fields=tup.fields)
        if is_bad and "late" in BROKEN:
            self.context.late(tup.values, "too late", fields=tup.fields)
        self.emit([tup["at"], "x" * 200_000 if is_bad and "large" in BROKEN else ""])


def topology(bolt=None, config=FAILS):
    settings = {"topology.workers": 2, "topology.spout.wait.ms": 20, "topology.checkpoint.interval.secs": 0.2}
    builder = TopologyBuilder("picky", settings | {"topology.max.value.bytes": 100_000})
    builder.set_spout("events", Events(ROWS))
    builder.set_bolt("picky", bolt or Picky(), config=config).shuffle_grouping("events")
    builder.set_bolt("written", Written(), 2).all_grouping("picky")
    return builder.create_topology()


@pytest.fixture(autouse=True)
def fresh():
    BROKEN.clear()
    WRITTEN.clear()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "reason", "cure"),
    [
        ("raises", "ValueError: no such currency", "activate"),
        ("raises", "ValueError: no such currency", "replace"),
        ("asks", "the books do not balance", "replace"),
        ("gives up", "too odd", "activate"),
        ("large", "topology.max.value.bytes", "activate"),
    ],
)
def test_it_stops_with_the_reason_and_loses_nothing_when_it_continues(how, reason, cure):
    BROKEN.add(how)
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(topology(config={} if how == "asks" else FAILS))
        with pytest.raises(TopologyFailed, match=f"picky has failed: 'picky' task .*{reason}"):
            running.wait_drained(30)
        assert ("in execute" in running.failure()) == (how in ("raises", "asks"))
        cluster.advance(2)
        statistics = running.statistics()
        assert (statistics.status, statistics.health.findings[0].kind) == ("INACTIVE", "failed")
        assert written()
        BROKEN.clear()
        began = cluster.now
        if cure == "activate":
            running.activate()
        else:
            running = cluster.submit(topology(), replace=True)
        drain(cluster, running)
        assert cluster.now - began < 15
        assert running.failure() is None
        assert sorted(at for at, _ in written()) == sorted([*range(ROWS)] * 2)
        assert running.dead_letters().kept == 0


@pytest.mark.slow
def test_it_fails_again_while_the_cause_is_there_and_can_be_killed_at_once():
    BROKEN.add("raises")
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(topology())
        running.wait_until(lambda now: now.failure, 30)
        cluster.kill_worker()
        cluster.advance(3)
        assert running.failure()
        running.activate()
        assert running.failure() is None
        running.wait_until(lambda now: now.failure, 30)
        began = cluster.now
        running.kill()
        assert cluster.now - began < 5


@pytest.mark.slow
def test_an_outage_is_waited_for_unless_the_bolt_says_otherwise():
    BROKEN.add("all")
    impatient = Picky()
    impatient.waits_for_outages = False
    for bolt, fails in ((Picky(), False), (impatient, True)):
        bolt.max_retries = 5
        with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
            running = cluster.submit(topology(bolt))
            cluster.advance(8)
            assert (running.failure() is not None) == fails


@pytest.mark.slow
def test_the_test_kit_raises_the_failure_but_late_rows_are_none():
    BROKEN.add("gives up")
    with pytest.raises(TopologyFailed, match="too odd"):
        complete_topology(topology())
    BROKEN.symmetric_difference_update({"gives up", "late"})
    assert complete_topology(topology()).statistics.late == 1


def test_the_setting_is_refused_without_state():
    builder = TopologyBuilder("plain", FAILS)
    builder.set_spout("events", Events(1))
    builder.set_bolt("picky", Picky()).shuffle_grouping("events")
    with pytest.raises(InvalidTopology, match="needs a checkpoint to return to"):
        builder.create_topology()
