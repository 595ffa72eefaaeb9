"""What Nimbus decides about dead, silent and bad hosts, with the default timeouts. All laws are checked meanwhile."""

import pytest

from rainband.nimbus.entries import read_entries
from rainband.nimbus.hosts import bad_hosts
from rainband.records.requests import Done, GetLeftStaged, GetStatistics
from simulation.faults import Fault
from simulation.options import Options
from simulation.world import World

STATELESS, SHARED, LOCAL = {"seed": 2}, {"seed": 2, "stateful": True}, {"seed": 3, "stateful": True}
USUAL = {
    "edition": 9, "supervisors": 3, "slots": 2, "workers": 2, "bolts": 1, "roots": 100, "rate": 2.0, "lease_s": 30.0,
    "session_s": 9.0, "wait_ms": 50.0, "sleeps": True, "faults": ("crash_host",),
}  # fmt: skip
FOREVER_S = 10_000.0


class Story:
    """One topology that has a worker on h0 and one on h1. Nothing runs on h2."""

    def __init__(self, **options):
        self.world = World(Options(**USUAL | options), ())
        self.world.begin()
        self.wait(6)
        self.first = self.entry.where
        assert self.hosts == {"h0", "h1"}

    @property
    def entry(self):
        (entry,) = read_entries(self.world.disk.values)[0].values()
        return entry

    @property
    def hosts(self):
        return self.entry.supervisors

    def wait(self, seconds):
        self.world.advance(self.world.time + seconds)

    def strike(self, kind, number=1, lasts=FOREVER_S):
        self.world.faults._strike(Fault(0.0, kind, lasts, number, 1, 0.9))

    def cut_off(self, place, *hosts):
        for host in hosts:
            self.world.wires.block(place, host.address, hold=False)
            self.world.wires.block(host.address, place, hold=False)

    def findings(self):
        leader = self.world.leader()
        statistics = leader.service.nimbus.handle(GetStatistics("t0"), leader.clock.now(), leader.clock.wall())
        return {finding.kind: finding.text for finding in statistics.health.findings}

    def finish(self):
        """Repair everything, and check that no row is lost."""
        world = self.world
        world.phase, world.healed_at = "heal", world.time
        world.faults.heal()
        world._converge()
        world.close()


@pytest.mark.parametrize("kind", [STATELESS, SHARED])
def test_a_host_whose_ports_refuse_loses_its_tasks_in_seconds(kind):
    story = Story(**kind)
    story.strike("crash_host")
    story.wait(2)
    assert story.entry.where == story.first
    story.wait(2)
    assert story.hosts == {"h0", "h2"}
    story.finish()


def test_a_new_leader_checks_the_ports_too():
    story = Story(**SHARED, nimbuses=2)
    story.strike("crash_host")
    story.strike("kill_nimbus")
    story.wait(16)
    assert story.hosts == {"h0", "h2"}
    story.finish()


@pytest.mark.parametrize("fault", ["kill_host", "kill_supervisor", "stop_host", "isolate"])
def test_a_silent_host_has_its_whole_lease(fault):
    story = Story(**STATELESS)
    story.strike(fault)
    story.wait(28)
    assert story.entry.where == story.first
    story.wait(3)
    assert story.hosts == {"h0", "h2"}


@pytest.mark.parametrize("fault", ["crash_host", "bad_host", "full_host"])
def test_tasks_wait_for_the_only_host_with_their_state(fault):
    story = Story(**LOCAL)
    story.strike(fault)
    story.wait(35)
    assert story.entry.where == story.first
    story.finish()


@pytest.mark.parametrize(
    ("kind", "fault", "cause"),
    [(STATELESS, "bad_host", "4 times"), (SHARED, "bad_host", "4 times"), (SHARED, "full_host", "the disk is full")],
)
def test_a_bad_host_loses_its_tasks(kind, fault, cause):
    story = Story(**kind)
    story.strike(fault)
    story.wait(15)
    assert story.hosts == {"h0", "h2"}
    assert "h1" in story.findings()["bad_host"]
    assert cause in story.findings()["bad_host"]
    story.finish()


def test_an_outage_of_shared_storage_moves_nothing():
    story = Story(**SHARED)
    for number in range(3):
        story.strike("full_host", number)
    story.wait(30)
    assert story.entry.where == story.first
    story.finish()


def test_a_worker_that_fails_on_every_host_moves_seldom_and_to_untried_hosts_first(monkeypatch):
    monkeypatch.setattr(bad_hosts, "RETRY_S", 45.0)
    story = Story(**STATELESS, supervisors=6)
    story.world.leader().service.nimbus._bad_hosts._avoid_s = 1.0
    for host in story.world.hosts[:5]:
        host.bad_until = float("inf")
    story.strike("bad_host")
    story.wait(60)
    assert max(placement.number for placement in story.entry.assignment.placements) == 1 + 3
    story.wait(20)
    assert story.hosts == {"h0", "h5"}
    story.finish()


@pytest.mark.parametrize(("has_deadly_rows", "hosts"), [(True, {"h0", "h1"}), (False, {"h0", "h2"})])
def test_crashes_that_rows_cause_do_not_count_against_their_host(has_deadly_rows, hosts):
    story = Story(**STATELESS)
    host = story.world.hosts[1]
    host.has_deadly_rows = has_deadly_rows
    for _ in range(16):
        for process in list(host.processes.values()):
            process.kill(from_outside=False)
        story.wait(1)
    assert story.hosts == hosts
    story.finish()


def test_a_deploy_clears_the_marks_of_bad_hosts():
    story = Story(**STATELESS)
    story.strike("bad_host", lasts=3.0)
    story.wait(15)
    assert "bad_host" in story.findings()
    story.world.client.want("t0", story.world.submission("t0", replace=True, wait_s=2.0))
    story.wait(10)
    assert story.entry.row.version == 2
    assert "bad_host" not in story.findings()
    story.finish()


def test_hosts_keep_their_tasks_if_they_return_one_by_one_to_an_isolated_nimbus():
    story = Story(**STATELESS)
    story.cut_off("n0", *story.world.hosts)
    story.wait(40)
    for host in reversed(story.world.hosts):
        story.world.wires.unblock("n0", host.address)
        story.world.wires.unblock(host.address, "n0")
        story.wait(10)
    story.finish()
    assert story.entry.where == story.first


def test_an_isolated_leader_makes_way_for_a_standby():
    story = Story(**SHARED, nimbuses=2)
    isolated = story.world.leader()
    story.cut_off(isolated.address, *story.world.hosts)
    story.wait(13)
    assert story.world.leader() not in (None, isolated)
    story.wait(35)
    story.finish()
    assert (story.entry.where, story.world.disk.epoch) == (story.first, 2)


def test_two_isolated_nimbuses_take_turns_slowly():
    story = Story(**STATELESS, nimbuses=2)
    for place in ("n0", "n1"):
        story.cut_off(place, *story.world.hosts)
    story.wait(100)
    story.finish()
    assert (story.entry.where, story.world.disk.epoch) == (story.first, 3)


@pytest.mark.parametrize("kind", [STATELESS, SHARED])
def test_a_broken_link_is_the_first_finding_and_names_both_hosts(kind):
    story = Story(**kind)
    story.world.wires.block("10.0.0.1", "10.0.0.2", hold=False)
    story.wait(16)
    text = "The link between the workers on h0 (10.0.0.1:6700) and h1 (10.0.0.2:6700) is broken."
    assert next(iter(story.findings().items())) == ("broken_link", text)
    story.finish()
    assert "broken_link" not in story.findings()


def test_a_frozen_worker_is_no_broken_link_and_moves_nothing():
    story = Story(**STATELESS)
    story.world.hosts[1].supervisor.controllers[6700].liveness.timeout_s = 30.0
    story.strike("stop_worker", lasts=20.0)
    for _ in range(50):
        story.wait(0.5)
        assert "broken_link" not in story.findings()
    story.finish()
    assert story.entry.where == story.first


def test_positions_survive_the_loss_of_their_host_together_with_nimbus():
    story = Story(**STATELESS)
    (known,) = story.world.leader().service.nimbus._topologies.by_id.values()
    story.strike("pause")
    story.wait(10)
    reached = known.positions
    for number in (0, 1):
        story.strike("crash_host", number)
    story.strike("kill_nimbus", lasts=1.0)
    story.wait(12)
    assert story.hosts == {"h2"}
    assert story.entry.positions == reached != {}
    story.finish()


def reboot(story, *down_s):
    for number, lasts in enumerate(down_s):
        story.strike("crash_host", number, lasts)


@pytest.mark.parametrize(
    ("nimbus_down_s", "hosts_down_s"),
    [(0, (3, 20, 20)), (1, (2, 28, 8)), (1, (12, 12, 2)), (8, (1, 18, 18))],
    ids=["nimbus stays", "nimbus is first", "a spare is first", "workers run before nimbus"],
)
def test_a_cluster_that_restarts_keeps_its_placement(nimbus_down_s, hosts_down_s):
    story = Story(**STATELESS)
    reboot(story, *hosts_down_s)
    if nimbus_down_s:
        story.strike("kill_nimbus", lasts=nimbus_down_s)
    story.wait(max(hosts_down_s) + 3)
    story.finish()
    assert story.entry.where == story.first


def test_a_host_that_misses_a_restart_has_one_lease_and_one_that_dies_again_has_none():
    story = Story(**STATELESS)
    reboot(story, 4, FOREVER_S, 2)
    story.strike("kill_nimbus", lasts=1.0)
    story.wait(8)
    story.strike("crash_host", 0)
    story.wait(4)
    assert story.hosts == {"h1", "h2"}
    story.wait(20)
    assert story.hosts == {"h2"}


def test_a_supervisor_that_adopts_its_workers_is_a_witness():
    story = Story(**STATELESS, supervisors=2)
    story.strike("crash_host")
    story.strike("kill_supervisor", 0, lasts=1.0)
    story.wait(5)
    assert story.hosts == {"h0"}


def test_a_heartbeat_that_waits_behind_other_requests_is_not_silence():
    story = Story(**STATELESS, lease_s=12.0)
    leader = story.world.leader()
    arrive, unread = leader.arrive, []

    def queue_behind(source, request, answer):
        if getattr(request, "supervisor", "") == "h1":
            unread.append(request)
        else:
            arrive(source, request, answer)
        leader.server.has_more = bool(unread)

    leader.arrive = queue_behind
    story.wait(20)
    assert story.entry.where == story.first
    leader.arrive, leader.server.has_more = arrive, False
    arrive("h1", unread[-1], lambda reply: None)
    story.finish()
    assert story.entry.where == story.first


@pytest.mark.parametrize("kind", [SHARED, LOCAL])
def test_checkpoints_at_the_usual_interval_use_short_messages_that_may_be_lost(kind, monkeypatch):
    monkeypatch.setattr("rainband.worker.checkpointing.pace.allows_fast_pace", lambda plan: False)
    story, lost = Story(**kind), []
    (known,) = story.world.leader().service.nimbus._topologies.by_id.values()
    assert known.checkpoints.has_short_parts
    story.world.push = lambda source, host, push: lost.append(push.checkpoint)
    story.wait(6)
    del story.world.push
    assert {done.pace_s for done in lost if done} == {0.0}
    assert len({done.number for done in lost if done}) > 1
    story.strike("kill_worker")
    story.finish()


def test_an_overloaded_nimbus_still_finds_a_silent_host():
    story = Story(**STATELESS, lease_s=12.0)
    leader = story.world.leader()

    def answer_slowly(request, now, wall):
        leader.clock.spent_s += 0.05
        return Done()

    def ask(reply=None):
        leader.arrive("client", GetLeftStaged("t0"), ask)

    leader.service.nimbus._handlers[GetLeftStaged] = answer_slowly
    for _ in range(50):
        ask()
    story.strike("kill_host")
    story.wait(20)
    assert story.hosts == {"h0", "h2"}
