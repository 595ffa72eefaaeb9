"""Nimbus grants the slowest pace that the workers offer, within the rate of the cluster."""

import pytest

from kit.clusters import beat, heartbeat
from rainband.errors import StoreError
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.checkpoints import CheckpointPart, PacedCheckpoint, PassPart
from rainband.records.requests import Deactivate, Done, GetCheckpoints, Submit
from rainband.topology.plan import ComponentPlan, InputPlan, Plan, StreamPlan


class Cluster:
    """Each supervisor has one slot."""

    def __init__(self, topologies=1, workers=2, settings=None):
        self.core = NimbusCore(MemoryStore(), MemoryBlobs(), settings or {}, 0.0, require_bundle=False)
        self.now = 0.0
        for number in range(topologies * workers):
            self.handle(heartbeat(f"s{number}", ports=(6700,)))
        spout = ComponentPlan("rows", "spout", {"default": StreamPlan(("n",))}, (), 1, 1, 64, level=1)
        bolt = ComponentPlan("end", "bolt", {}, (InputPlan("rows", "default", "shuffle"),), 1, 1, 64, stateful=True)
        for number in range(topologies):
            plan = Plan(f"t{number}", {"rows": spout, "end": bolt}, {"topology.workers": workers})
            self.handle(Submit(plan.name, plan.encode()))
        self.assignments = [entry.assignment for entry in self.core._entries.values()]

    def handle(self, request):
        return self.core.handle(request, self.now, self.now)

    def report(self, number, offers, topology=0):
        """The pace that the answer to the last heartbeat grants."""
        assignment = self.assignments[topology]
        known = {assignment.topology_id: (assignment.epoch, assignment.version)}
        for slot, pace_s in zip(assignment.slots(), offers, strict=True):
            worker = beat(assignment.topology_id, part=CheckpointPart(number, 0, (), (), pace_s=pace_s))
            reply = self.handle(heartbeat(slot.supervisor, worker, ports=(6700,), known=known))
        assert reply.checkpoints == {assignment.topology_id: number}
        return reply.paces.get(assignment.topology_id)

    def pass_parts(self, number, incarnation=1, generation=0, pace_s=0.1):
        assignment = self.assignments[0]
        for slot in assignment.slots():
            part = CheckpointPart(number, generation, (), (), pace_s=pace_s)
            self.handle(PassPart(slot.supervisor, incarnation, assignment.topology_id, slot.port, part))
        confirmations = self.core.checkpoints.take_confirmations()
        return {supervisor: push.checkpoint for supervisor, push in confirmations}

    def stored(self):
        return [done.number for done in self.handle(GetCheckpoints("t0")).checkpoints]


def test_the_slowest_worker_sets_the_pace():
    assert Cluster().report(1, [0.4, 0.1]) == 0.4


def test_a_worker_of_an_earlier_release_keeps_all_at_the_interval():
    assert Cluster().report(1, [0.0, 0.1]) is None


@pytest.mark.parametrize("pace_s", [0.1, 0.0], ids=["fast", "usual interval"])
def test_parts_without_heartbeats_are_stored_and_confirmed_to_all_hosts(pace_s):
    cluster = Cluster()
    assert cluster.pass_parts(1, pace_s=pace_s) == dict.fromkeys(["s0", "s1"], PacedCheckpoint(0, 1, pace_s))
    assert cluster.stored() == [1]


@pytest.mark.parametrize("stale", [{"incarnation": 2}, {"generation": 1}])
def test_parts_of_another_supervisor_process_or_generation_are_ignored(stale):
    cluster = Cluster()
    assert cluster.pass_parts(1, **stale) == {}
    assert cluster.stored() == []


def test_a_paused_topology_is_confirmed_by_heartbeats():
    cluster = Cluster()
    cluster.handle(Deactivate("t0"))
    cluster.core.tick(0.0)
    assert cluster.pass_parts(1) == {}
    assert (cluster.stored(), cluster.core.tick(0.0)) == ([1], ["s0", "s1"])


def test_busy_topologies_share_the_rate_of_the_cluster():
    cluster = Cluster(topologies=10, workers=1, settings={"nimbus.checkpoints.per.sec": 20})
    assert [cluster.report(1, [0.1], topology) for topology in range(10)][-1] == 0.5
    cluster.now = 5.0
    assert cluster.report(2, [0.1]) == 0.1


def test_a_slow_store_lowers_the_rate_but_one_slow_write_does_not():
    cluster, paces = Cluster(workers=1), []
    for number in range(1, 12):
        paces.append(cluster.pass_parts(number)["s0"].pace_s)
        cluster.core.checkpoints.pace.spent(0.15)
    assert (paces[2], paces[-1]) == (0.1, pytest.approx(0.5))


def test_a_new_generation_does_not_inherit_the_pace():
    cluster = Cluster(workers=1)
    assert cluster.report(1, [0.1]) == 0.1
    worker = beat(cluster.assignments[0].topology_id, ended_generation=0)
    reply = cluster.handle(heartbeat("s0", worker, ports=(6700,)))
    assert (reply.paces, reply.short_messages) == ({}, ())


def test_only_the_end_of_the_current_generation_begins_another():
    cluster = Cluster(workers=1)
    cluster.report(3, [0.1])
    (first,) = cluster.assignments
    for ended, no_reuse_until, generation in (0, 600.0, 1), (0, 0.0, 1), (5, 0.0, 1), (1, 0.0, 2):
        worker = beat(first.topology_id, ended_generation=ended, no_reuse_until=no_reuse_until)
        (assignment,) = cluster.handle(heartbeat("s0", worker, ports=(6700,))).assignments
        assert (assignment.generation, assignment.checkpoint.number, assignment.no_reuse_until) == (generation, 3, 600)
        assert assignment.version >= first.version + generation


def test_a_checkpoint_that_the_store_refuses_is_not_confirmed(monkeypatch):
    def refuse(*_):
        raise StoreError("the disk is full")

    cluster = Cluster()
    monkeypatch.setattr(MemoryStore, "write", refuse)
    assert (cluster.pass_parts(1), cluster.stored()) == ({}, [])


@pytest.mark.parametrize(("is_damaged", "restored"), [(False, 40), (True, 3)])
def test_only_damage_takes_a_new_generation_back_to_the_previous_chain(is_damaged, restored):
    cluster = Cluster(workers=1)
    cluster.pass_parts(3)
    cluster.pass_parts(40)
    worker = beat(cluster.assignments[0].topology_id, ended_generation=0, is_damaged=is_damaged)
    (assignment,) = cluster.handle(heartbeat("s0", worker, ports=(6700,))).assignments
    assert (assignment.checkpoint.number, assignment.checkpoint.parts[0].number) == (40, restored)


def test_a_checkpoint_from_heartbeats_is_announced_to_the_other_hosts_at_once():
    cluster = Cluster()
    cluster.report(1, [0.0, 0.0])
    cluster.core.tick(0.0)
    cluster.report(2, [0.0, 0.0])
    assert cluster.assignments[0].slots()[0].supervisor in cluster.core.tick(0.0)


def test_a_late_part_of_a_removed_topology_is_ignored():
    assert Cluster().handle(PassPart("s0", 1, "gone-1-1", 6700, CheckpointPart(1, 0, (), ()))) == Done()
