"""A deploy succeeds whenever the autoscaler wants to rebalance. All laws are checked meanwhile."""

import pytest

from rainband.nimbus.deploys.lifecycle import REBALANCE_PHASES
from simulation import hosts
from simulation.test_failing_starts import HostStory
from simulation.test_failover import LOCAL


@pytest.fixture
def story():
    story = HostStory(**LOCAL, autoscales=True, roots=200)
    story.world.laws.deployed.add("t0")
    return story


def finish_deploy(story):
    story.wait_until(lambda: not story.world.client.deploying, 90)
    story.wait_until(lambda: story.entry.row.earlier, 30)
    story.finish()


def test_a_deploy_waits_for_a_step_that_has_begun(story, monkeypatch):
    monkeypatch.setattr(hosts, "LOAD_S", (0.1,))
    until = story.world.time + 30
    while story.entry.phase not in REBALANCE_PHASES:
        assert story.world.time < until
        story.wait(0.01)
    story.strike("stop_worker", lasts=3.0)  # so that the step outlasts the load check
    story.strike("replace_topology")
    finish_deploy(story)


def test_no_step_begins_while_a_deploy_loads_its_code(story, monkeypatch):
    monkeypatch.setattr(hosts, "LOAD_S", (20.0,))
    story.strike("replace_topology")
    story.wait(19)
    assert story.entry.where == story.first
    finish_deploy(story)


def test_autoscaling_resumes_after_the_client_of_a_deploy_has_died(story, monkeypatch):
    monkeypatch.setattr(hosts, "LOAD_S", (20.0,))
    story.strike("replace_topology")
    story.wait(3)
    story.world.client.deploying[0].kill()
    story.wait_until(lambda: story.entry.workers_wanted == 1, 40)
    story.finish()
