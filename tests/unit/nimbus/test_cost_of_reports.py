"""The work of Nimbus for one report does not grow with the cluster. Lines of code are counted, not seconds."""

import sys

import pytest

from kit.clusters import beat, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.checkpoints import CheckpointPart
from rainband.records.heartbeats import TaskCount
from rainband.records.requests import Done, GetCheckpoints, Submit
from rainband.topology.plan import ComponentPlan, InputPlan, Plan, StreamPlan


def lines_per_report(topologies, workers, paused, has_state):
    core = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)
    for number in range(topologies * workers):
        core.handle(heartbeat(f"s{number}", ports=(6700,)), 0.0, 0.0)
    spout = ComponentPlan("rows", "spout", {"default": StreamPlan(("n",))}, (), 1, 1, 64, level=1)
    inputs = (InputPlan("rows", "default", "shuffle"),)
    bolt = ComponentPlan("end", "bolt", {}, inputs, workers - 1, workers - 1, 256, stateful=has_state)
    for number in range(topologies):
        plan = Plan(f"t{number}", {"rows": spout, "end": bolt}, {"topology.workers": workers})
        assert isinstance(core.handle(Submit(plan.name, plan.encode()), 0.0, 0.0), Done)
    assignments = [entry.assignment for entry in core._entries.values()]

    def reports(number):
        for one in assignments:
            for placed in one.placements:
                task = TaskCount(placed.executor.first, placed.executor.component, executed=number)
                part = CheckpointPart(number, one.generation, (task.task,), (), pace_s=0.1, waiting_since={"end": 1})
                fields = {"version": one.version, "paused": paused, "part": part if has_state else None}
                worker = beat(one.topology_id, 6700, 1, task, **fields)
                known = {one.topology_id: (one.epoch, one.version)}
                yield heartbeat(placed.slot.supervisor, worker, ports=(6700,), known=known)

    def hear(all_reports):
        for report in all_reports:
            core.handle(report, 0.5, 0.5)
            core.tick(0.5)
            core.next_deadline()

    def count(frame, event, argument):
        nonlocal lines
        lines += 1
        return count

    hear(reports(1))
    lines, counted, before = 0, list(reports(2)), sys.gettrace()
    sys.settrace(count)
    try:
        hear(counted)
    finally:
        sys.settrace(before)
    assert len(core.handle(GetCheckpoints("t0"), 0.5, 0.5).checkpoints) == (2 if has_state else 0)
    return lines / len(counted)


@pytest.mark.parametrize(("paused", "has_state"), [(False, False), (True, False), (False, True)])
def test_a_report_costs_the_same_in_a_large_cluster(paused, has_state):
    small = lines_per_report(1, 4, paused, has_state)
    assert lines_per_report(1, 100, paused, has_state) < 1.1 * small
    assert lines_per_report(10, 4, paused, has_state) < 1.1 * small


def calls_per_host_after_a_restart(hosts):
    """A third of the topologies wait for slots."""
    store, calls = MemoryStore(), []
    core = NimbusCore(store, MemoryBlobs(), {}, 0.0, require_bundle=False)
    for number in range(hosts):
        core.handle(heartbeat(f"s{number}", ports=(6700, 6701)), 0.0, 0.0)
    for number in range(hosts * 3 // 2):
        core.handle(Submit(f"t{number}", word_count(f"t{number}", 2).encode()), 0.0, 0.0)
    core, before = NimbusCore(store, MemoryBlobs(), {}, 0.0, require_bundle=False), sys.getprofile()
    sys.setprofile(lambda *event: calls.append(None))
    try:
        for number in range(hosts):
            known = {one.entry.topology_id: (1, 1) for one in core._topologies.on(f"s{number}")}
            assert not core.handle(heartbeat(f"s{number}", ports=(6700, 6701), known=known), 0.0, 0.0).assignments
            core.tick(0.0)
    finally:
        sys.setprofile(before)
    return len(calls) / hosts


def test_a_restart_costs_the_same_for_each_host_in_a_large_cluster():
    assert calls_per_host_after_a_restart(32) < 1.1 * calls_per_host_after_a_restart(4)
