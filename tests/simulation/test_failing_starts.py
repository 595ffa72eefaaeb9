"""Hosts on which a start hangs, or on which every row crashes the worker. All laws are checked meanwhile."""

import pytest
from msgspec.structs import replace

from rainband.nimbus.deploys.lifecycle import Phase
from rainband.records.drains import Drain
from rainband.records.requests import GetStatistics, Rebalance
from rainband.records.statistics import RebalanceOutcome
from simulation.test_failover import LOCAL, SHARED, STATELESS, Story

START_S = 10  # the start timeout of simulated supervisors
KINDS = pytest.mark.parametrize("kind", [STATELESS, SHARED, LOCAL], ids=["stateless", "shared", "local"])


class HostStory(Story):
    def hang_on(self, number):
        """As with the default settings, a start times out only after the time that makes a worker count as healthy."""
        host = self.world.hosts[number]
        host.hanging_component = "model"
        host.supervisor.limits = replace(host.supervisor.limits, healthy_s=START_S / 2)

    def ask(self, request):
        leader = self.world.leader()
        return leader.service.nimbus.handle(request, leader.clock.now(), leader.clock.wall())

    def wait_until(self, condition, seconds):
        until = self.world.time + seconds
        while not condition():
            assert self.world.time < until
            self.wait(0.25)

    def finish(self):
        for host in self.world.hosts:
            host.hanging_component = ""
            host.crashes_at_every_row = False
        super().finish()


@pytest.mark.parametrize("kind", [STATELESS, SHARED], ids=["stateless", "shared"])
def test_a_worker_moves_at_its_fourth_start_timeout(kind):
    story = HostStory(**kind)
    story.hang_on(1)
    story.strike("kill_worker")
    story.wait(2.5 * START_S)
    assert story.hosts == {"h0", "h1"}
    story.wait_until(lambda: story.hosts == {"h0", "h2"}, 2 * START_S)
    assert "'model' did not load" in story.findings()["bad_host"]
    story.finish()


@KINDS
def test_a_rebalance_ends_at_the_second_start_timeout_and_can_be_reversed(kind):
    story = HostStory(**kind, slots=1)
    story.hang_on(2)
    story.world.client.want("t0", Rebalance("t0", 2.0, 3))
    story.wait_until(lambda: "h2" in story.hosts, 10)
    story.wait_until(lambda: story.entry.phase is Phase.RUNNING, 2 * START_S + 3)
    statistics = story.ask(GetStatistics("t0"))
    assert statistics.rebalance_outcome is RebalanceOutcome.FAILED
    assert "on h2, 'model' did not load" in statistics.scaling

    story.world.client.want("t0", Rebalance("t0", 2.0, 2))
    story.wait_until(lambda: story.hosts == {"h0", "h1"} and story.entry.phase is Phase.RUNNING, START_S)
    assert story.ask(GetStatistics("t0")).rebalance_outcome is RebalanceOutcome.OK
    story.finish()


@KINDS
def test_a_drain_ends_at_the_second_start_timeout_and_can_be_reversed(kind):
    story = HostStory(**kind, slots=1)
    story.hang_on(2)
    story.ask(Drain("h1"))
    story.wait_until(lambda: story.hosts == {"h0", "h2"}, 15)
    story.wait_until(lambda: story.entry.phase is Phase.RUNNING, 2 * START_S + 3)
    assert "on h2, 'model' did not load" in story.ask(Drain("h1", "look")).hung["t0"]

    story.ask(Drain("h1", "undo"))
    story.world.client.want("t0", Rebalance("t0", 2.0))
    story.wait_until(lambda: story.hosts == {"h0", "h1"} and story.entry.phase is Phase.RUNNING, START_S)
    story.finish()


@pytest.mark.parametrize("kind", [STATELESS, SHARED], ids=["stateless", "shared"])
def test_a_host_that_crashes_at_every_row_is_avoided_once_its_worker_succeeds_elsewhere(kind):
    story = HostStory(**kind)
    story.world.hosts[1].crashes_at_every_row = True
    story.wait_until(lambda: story.hosts == {"h0", "h2"}, 25)
    assert "bad_host" not in story.findings()
    story.wait(15)
    assert "h1, where a worker failed 4 times" in story.findings()["bad_host"]
    story.finish()


def test_a_worker_whose_crashes_follow_it_moves_once_and_blames_no_host():
    story = HostStory(**STATELESS, supervisors=4)
    for host in story.world.hosts[1:]:
        host.crashes_at_every_row = True
    story.wait_until(lambda: "h1" not in story.hosts, 25)
    after_one_move = story.entry.where
    story.wait(25)
    for host in story.world.hosts:
        host.crashes_at_every_row = False  # as when all bad rows have become dead letters
    story.wait(20)
    assert story.entry.where == after_one_move
    assert "bad_host" not in story.findings()
    story.finish()


def test_all_hosts_recover_in_new_processes_once_a_prepare_has_failed_in_a_reused_one():
    story = HostStory(**SHARED)
    for host in story.world.hosts:
        host.reopening_error = ValueError("Trouble: rows_total is registered already")
    first = story.entry.assignment.generation
    story.strike("kill_worker")
    story.wait(8)
    assert story.entry.assignment.generation == first + 2
    assert story.ask(GetStatistics("t0")).workers_running == 2
    story.strike("kill_worker")
    story.wait(8)
    assert story.entry.assignment.generation == first + 3
    leader = story.world.leader()
    reports = leader.service.nimbus._topologies.by_id[story.entry.topology_id].reports
    assert len(reports.crash_loop._series) == 3  # two kills and one failed prepare, but no planned exit
    assert "crash_loop" not in story.findings()
    story.finish()


class SurvivorStory(HostStory):
    """Three workers, of which some have a spout that cannot rewind, because it waits for its rows to be processed."""

    def __init__(self, seed):
        super().__init__(seed=seed, stateful=True, acks_processed=True, supervisors=2, workers=3)

    def find_processes(self, with_spouts):
        processes = [process for host in self.world.hosts for process in host.processes.values() if process.alive]
        return [process for process in processes if bool(process.worker.wiring.local_spouts) == with_spouts]

    def kill_and_recover(self, process):
        process.kill(from_outside=True)
        self.wait(8)
        assert self.ask(GetStatistics("t0")).workers_running == 3

    def finish(self):
        super().finish()
        for process in self.world.processes():
            process.worker.offloop.close()  # the asyncio loop of its async bolt


def test_a_spout_that_cannot_rewind_keeps_its_process_when_a_prepare_has_failed_elsewhere():
    story = SurvivorStory(seed=16)
    [reader] = story.find_processes(with_spouts=True)
    [failing] = [process for process in story.find_processes(with_spouts=False) if process.host is not reader.host]
    [victim] = [process for process in story.find_processes(with_spouts=False) if process is not failing]
    failing.host.reopening_error = FileNotFoundError("Trouble: model.bin")
    story.kill_and_recover(victim)
    assert not failing.alive
    story.kill_and_recover(story.find_processes(with_spouts=False)[0])
    assert reader.alive
    story.finish()


def test_workers_with_such_spouts_recover_if_each_prepare_works_only_once():
    story = SurvivorStory(seed=20)
    assert len(story.find_processes(with_spouts=True)) == 2
    for host in story.world.hosts:
        host.reopening_error = ValueError("Trouble: rows_total is registered already")
    story.kill_and_recover(story.find_processes(with_spouts=True)[0])
    generation = story.entry.assignment.generation
    story.kill_and_recover(story.find_processes(with_spouts=False)[0])
    assert story.entry.assignment.generation == generation + 1
    story.finish()
