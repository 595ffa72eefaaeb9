"""Faults while spares load. All laws are checked meanwhile, and no order outlasts its deploy or rebalance."""

import pytest

from rainband.records.requests import Rebalance
from simulation.test_failing_starts import HostStory
from simulation.test_failover import LOCAL


@pytest.mark.parametrize("fault", ["kill_worker", "kill_supervisor", "kill_nimbus"])
@pytest.mark.parametrize("is_deploy", [True, False], ids=["deploy", "rescaling"])
def test_a_handover_completes_after_a_fault_while_spares_load(is_deploy, fault):
    story = HostStory(**LOCAL, spares=True)
    world = story.world

    def list_orders():
        return [order for host in world.hosts if host.supervisor for order in host.supervisor.core.spare_orders]

    def list_ids():
        return {key for host in world.hosts if host.supervisor for key in host.supervisor.core.memory.assignments}

    before = list_ids()
    if is_deploy:
        story.strike("replace_topology")
    else:
        world.laws.deployed.add("t0")
        story.ask(Rebalance("t0", None, None, {min(world.loads["t0"].inputs): 7}))
    story.wait_until(list_orders, 20)
    story.strike(fault, lasts=2.0)
    story.wait_until(lambda: list_ids() - before and not list_orders(), 90)
    story.finish()
