"""Hosts lose their disks, and partners are slow, full or cut off. The laws are in `lost_hosts.py`.

`make soak WHAT=simulation ARGS="--lost-hosts --seeds 500"` runs more seeds.
"""

import contextlib
from random import Random

import pytest

from kit.placed import LONG
from rainband.nimbus.hosts.overflow_hosts import OverflowHosts
from rainband.records.drains import Drain
from rainband.records.health import Verdict
from rainband.records.requests import Done, GetStatistics, Kill
from rainband.runtime.host import copy_store
from rainband.runtime.host.overflow_folders import overflow_path
from rainband.supervisor.copies import overflow_sender
from rainband.topology.secrets import Secrets
from simulation.campaign import run_seed
from simulation.drains import HostDrain
from simulation.faults import Fault
from simulation.lost_hosts import draw_lost_hosts, list_left_copies, list_stored_parts
from simulation.options import EDITION, Options
from simulation.oracle import Violation
from simulation.world import World, run, without_syncs

SEEDS = range(1, 101 if LONG else 7)


def test_topologies_stay_exact_and_regain_their_copies():
    outcomes = [run_seed(seed, loses_hosts=True) for seed in SEEDS]
    assert {outcome.options.seed: outcome.violation for outcome in outcomes if outcome.violation} == {}
    assert sum(outcome.lost_disks for outcome in outcomes) >= len(SEEDS) / 2
    assert sum(outcome.fetches for outcome in outcomes) >= len(SEEDS)


def test_without_its_checksum_a_damaged_copy_sends_the_topology_back(monkeypatch):
    options = draw_lost_hosts(1)
    faults = (Fault(3.0, "kill_worker", 1.0, 0, 0, 0.5), Fault(8.0, "damage_copies", 1.0, 0, 0, 0.5))
    assert run(options, faults).violation == ""
    monkeypatch.setattr(copy_store, "matches_checksum", lambda data, checksum: True)
    assert run(options, faults).violation.startswith("H2")


class Cluster:
    """Three hosts, and one worker whose state has a copy. Then its source has ended, so the topology is idle."""

    def __init__(self):
        options = Options(1, EDITION, supervisors=3, workers=1, roots=60, stateful=True, copies=True)
        self.world = World(options, ())
        self.world.begin()
        self.wait(8.0)
        self.owner, self.partner = map(self.world.host, self.part_hosts())
        (self.third,) = set(self.world.hosts) - {self.owner, self.partner}

    def wait(self, seconds):
        self.world.advance(self.world.time + seconds)

    def ask(self, request):
        answers = []
        self.world.ask("client", request, answers.append, 1.0)
        self.wait(0.1)
        return answers[0]

    def part_hosts(self):
        ((_, part),) = list_stored_parts(self.world)
        return part.hosts

    def worker_hosts(self):
        return [process.host for process in self.world.processes()]

    def explain_copies(self):
        statistics = self.ask(GetStatistics("t0"))
        findings = [(one.verdict, one.text) for one in statistics.health.findings if one.kind == "no_copy"]
        return statistics.checkpoints.copies, findings


@pytest.fixture
def start():
    with contextlib.ExitStack() as stack:
        stack.enter_context(without_syncs(Options(1, copies=True)))
        yield lambda: stack.enter_context(closing_cluster())


@contextlib.contextmanager
def closing_cluster():
    cluster = Cluster()
    with contextlib.closing(cluster.world):
        yield cluster


def test_tasks_move_to_their_copy_which_is_then_the_only_one(start):
    cluster = start()
    cluster.third.kill_supervisor()
    cluster.owner.power_off()
    cluster.wait(23.0)
    assert cluster.worker_hosts() == [cluster.partner]
    cluster.wait(8.0)
    text = f"Only {cluster.partner.name} has its part of the state, because the other hosts are down, drained, or"
    assert cluster.explain_copies() == (1, [(Verdict.HEALTHY, f"{text} cannot take copies.")])


def test_a_secret_with_a_local_url_makes_tasks_wait_for_a_drain(start, monkeypatch):
    monkeypatch.setattr(Secrets, "list_local", lambda secrets, shares_loopback: {"database"})
    cluster = start()
    cluster.owner.power_off()
    cluster.wait(15.0)
    assert "the secret 'database' names a local file" in cluster.ask(GetStatistics("t0")).diagnosis.text
    assert "has the last copy of its state here" in cluster.ask(Drain(cluster.partner.name)).message
    cluster.ask(Drain(cluster.owner.name))
    cluster.wait(5.0)
    assert cluster.worker_hosts() == [cluster.partner]


def test_a_kill_keeps_the_state_of_a_lost_host_and_leaves_no_copies(start, monkeypatch):
    monkeypatch.setattr(Secrets, "list_local", lambda secrets, shares_loopback: {"database"})
    cluster = start()
    cluster.owner.power_off()
    cluster.wait(15.0)
    assert isinstance(cluster.ask(Kill("t0", 0.0)), Done)
    cluster.wait(10.0)
    assert cluster.world.uploaded
    assert (cluster.world.finals(), list_left_copies(cluster.world)) == ([], [])


def test_the_drain_of_a_partner_waits_for_the_new_copy(start):
    cluster = start()
    cluster.third.disk.slow_until = cluster.world.time + 60.0
    assert cluster.ask(Drain(cluster.partner.name)).copying == ("t0",)
    cluster.wait(10.0)
    assert cluster.ask(Drain(cluster.partner.name, "look")).left == ()
    assert cluster.part_hosts() == (cluster.owner.name, cluster.third.name)
    assert cluster.partner.disk.list_copies() == []


def test_a_full_partner_drops_its_copies_and_health_says_so(start):
    cluster = start()
    assert cluster.explain_copies() == (2, [])
    cluster.partner.disk.full_until = cluster.third.disk.full_until = cluster.world.time + 10.0
    cluster.wait(8.0)
    text = f"Only {cluster.owner.name} has its part of the state, because no other host has room for a copy."
    assert cluster.explain_copies() == (1, [(Verdict.DEGRADED, text)])
    assert list_left_copies(cluster.world) == []
    cluster.wait(8.0)
    assert cluster.explain_copies() == (2, [])


def test_a_full_partner_keeps_the_copies_of_a_host_that_has_fallen_silent(start):
    cluster = start()
    cluster.owner.power_off()
    cluster.wait(0.1)
    cluster.partner.disk.full_until = cluster.world.time + 10.0
    cluster.wait(3.0)
    assert cluster.part_hosts() == (cluster.owner.name, cluster.partner.name)
    assert cluster.partner.disk.list_copies() != []


LETTERS = [f"letter {number}" for number in range(9)]


def advance_until(world, is_reached):
    until = world.time + 120.0
    while not is_reached():
        assert world.time < until
        world.advance(world.time + 1.0)


def drain_overflowed_host(seed):
    """Drain the host of a stateless job while answers get lost and a supervisor dies. Returns all letters."""
    options = Options(seed, EDITION, supervisors=3, workers=1, roots=30, loss=0.05, copies=True)
    dice = Random(seed)
    with without_syncs(options), contextlib.closing(World(options, ())) as world:
        world.begin()
        advance_until(world, lambda: list(world.processes()))
        owner = next(iter(world.processes())).host
        folder = overflow_path(owner.disk.state, "t0", 0)
        folder.mkdir(parents=True)
        for number in range(3):
            (folder / f"dead_letters-1-{number:08}.jsonl").write_text("\n".join(LETTERS[number::3]) + "\n")
        world.advance(world.time + 4.0)
        for host in world.hosts:
            host.disk.cut_until = world.time + dice.uniform(4.0, 15.0)
        victim, dies_in_s = dice.choice(world.hosts), dice.uniform(0.0, 10.0)
        world.after(dies_in_s, victim.kill_supervisor)
        world.after(dies_in_s + 1.0, victim.power_on)
        HostDrain(world, owner, lasts=1000.0)
        advance_until(world, lambda: owner.disk.was_replaced)
        return sorted(line for host in world.hosts for line in host.disk.list_overflowed())


@pytest.mark.parametrize("seed", range(1, 101 if LONG else 4))
def test_a_drain_moves_each_overflowed_letter_once(seed, monkeypatch):
    monkeypatch.setattr(overflow_sender, "PIECE_BYTES", 16)
    assert drain_overflowed_host(seed) == LETTERS


def test_a_drain_that_ignores_overflow_files_is_found(monkeypatch):
    monkeypatch.setattr(OverflowHosts, "list_leaving", lambda hosts, supervisor: [])
    with pytest.raises(Violation, match="has overflowed dead letters"):
        drain_overflowed_host(1)
