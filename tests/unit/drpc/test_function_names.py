"""A function's name has one owner at each server."""

import pytest

from rainband import Bolt, LocalCluster, State, StatefulBolt, TopologyBuilder
from rainband.drpc import LinearDRPCTopologyBuilder, serve
from rainband.errors import Refused
from rainband.nimbus.deploys.function_names import list_claims
from rainband.sources import IterableSpout

SERVERS = "topology.drpc.servers"


class Seats(StatefulBolt):
    sold = State(0)

    def execute(self, row):
        pass

    @serve(once="id")
    def buy(self, request):
        self.sold += 1


class Echo(Bolt):
    outputs = ("id", "result")

    def execute(self, tup):
        self.emit(tup.values)


def shop(name, *servers):
    builder = TopologyBuilder(name, {SERVERS: list(servers)})
    builder.set_spout("returns", IterableSpout([("show",)], outputs=["show"]))
    builder.set_bolt("seats", Seats()).fields_grouping("returns", ["show"])
    return builder.create_topology()


@pytest.fixture
def cluster():
    """Its workers connect to no server, because its clock is virtual."""
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(shop("live", "127.0.0.1:3774")).wait_drained(60)
        yield cluster


@pytest.mark.parametrize("address", ["127.0.0.1:3774", "http://LocalHost:3774/", "localhost"])
def test_a_second_job_is_refused_however_it_spells_the_server(cluster, address):
    with pytest.raises(Refused, match=r"live already serves 'buy'.*kill live first"):
        cluster.submit(shop("trial", "other:1", address))


def test_the_owner_can_be_deployed_and_others_can_serve_elsewhere_or_nothing(cluster):
    cluster.submit(shop("live", "127.0.0.1:3774"), replace=True)
    cluster.submit(shop("staging", "127.0.0.1:3775"))
    cluster.submit(shop("backfill"))
    assert all(cluster.topology(name).wait_drained(60).drained for name in ("live", "staging", "backfill"))


def test_callers_move_once_the_owner_is_killed_and_it_cannot_come_back(cluster):
    old = cluster.topology("live")
    cluster.submit(shop("new")).wait_drained(60)
    old.deactivate()
    with pytest.raises(Refused, match="live already serves"):
        cluster.submit(shop("new", "127.0.0.1:3774"), replace=True)
    old.kill()
    cluster.submit(shop("new", "127.0.0.1:3774"), replace=True)
    with pytest.raises(Refused, match="new already serves"):
        old.rollback()


def test_drpc_topologies_may_share_a_name_but_not_with_a_served_function():
    builder = LinearDRPCTopologyBuilder("buy")
    builder.add_bolt(Echo())
    (computed,) = list_claims(builder.create_topology().plan, ["elsewhere:1"])
    (served,) = list_claims(shop("live", "localhost:3774").plan, [])
    assert (computed.excludes(computed), computed.excludes(served), served.excludes(computed)) == (False, True, True)
