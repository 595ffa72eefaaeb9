"""What components ask for, and what Nimbus makes of it."""

import pytest

from kit.clusters import WALL, heartbeat
from rainband import Bolt, InvalidConfig, TopologyBuilder, complete_topology
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.drains import Drain
from rainband.records.requests import Done, GetCluster, GetStatistics, GetTopology, Kill, Rebalance, Submit
from rainband.sources import FileSpout

SMALL, LARGE = {"cpu": 2, "memory_mb": 1000}, {"cpu": 2, "memory_mb": 4000, "gpu": 2}


class Model(Bolt):
    def execute(self, tup):
        pass


def topology(executors=2, workers=2, **asked):
    builder = TopologyBuilder("t", config={"topology.workers": workers})
    builder.set_spout("lines", FileSpout(__file__))
    builder.set_bolt("model", Model(), executors, tasks=4, **asked).shuffle_grouping("lines")
    return builder.create_topology()


class Cluster:
    def __init__(self, **supervisors):
        self.store = MemoryStore()
        self.lead(**supervisors)

    def lead(self, **supervisors):
        self.nimbus = NimbusCore(self.store, MemoryBlobs(), {}, 0.0, require_bundle=False)
        for name, resources in supervisors.items():
            self.ask(heartbeat(name, resources=resources))

    def ask(self, request):
        return self.nimbus.handle(request, 10.0, WALL)

    def submit(self, name="t", config=None, replace=False, **shape):
        return self.ask(Submit(name, topology(**shape).plan.encode(), config or {}, replace=replace))

    def hosts(self, name="t"):
        placements = self.ask(GetTopology(name)).assignment.placements
        return "".join(sorted(one.slot.supervisor for one in placements if one.executor.component == "model"))


def test_executors_run_where_their_resources_are_and_keep_them():
    cluster = Cluster(a=SMALL, b=SMALL, c=LARGE)
    cluster.submit(resources={"gpu": 1})
    assert cluster.hosts() == "cc"
    assert [one.reserved for one in cluster.ask(GetCluster()).supervisors] == [{}, {}, {"gpu": 2}]
    assert "gpu=2 is missing" in cluster.submit("second", resources={"gpu": 1}).message
    assert "gpu=1 is missing" in cluster.ask(Rebalance("t", parallelism={"model": 3})).message
    assert "no room elsewhere: gpu=2 is missing" in cluster.ask(Drain("c")).message
    assert isinstance(cluster.submit(replace=True, resources={"gpu": 1}), Done)
    cluster.ask(Kill("t", 0.0))
    cluster.submit("second", resources={"gpu": 1})
    assert cluster.hosts("second") == "cc"


@pytest.mark.parametrize(
    ("shape", "complaint"),
    [
        ({"memory_mb": 3000}, "memory_mb=1000 is missing (6000 needed by 'model', 5000 free)"),
        ({"resources": {"gpus": 1}}, "Did you mean 'gpu'?"),
        ({"resources": {"GPU": 1}}, "Did you mean 'gpu'?"),
        ({"executors": 1, "cpu": 3}, "no single supervisor has cpu=3 for an executor of 'model' (free: a cpu=2; b"),
        ({"workers": 1, "cpu": 2}, "with topology.workers=1, cannot distribute cpu=4"),
    ],
)
def test_a_refusal_says_what_is_missing(shape, complaint):
    cluster = Cluster(a=SMALL, b=LARGE)
    assert complaint in cluster.submit(**shape).message
    assert cluster.ask(GetTopology("t")).code == "topology_not_found"
    cluster.submit(config={"topology.resources.required": False}, **shape)
    assert cluster.hosts()


def test_after_a_loss_executors_wait_for_their_resources():
    cluster = Cluster(a=SMALL, b=LARGE)
    cluster.submit(resources={"gpu": 1})
    cluster.ask(heartbeat("b", stopping=True))
    assert "gpu=2 is missing" in cluster.ask(GetStatistics("t")).health.findings[0].text
    cluster.ask(heartbeat("c", resources=LARGE))
    assert (cluster.hosts(), cluster.ask(GetStatistics("t")).shortage) == ("cc", "")


def test_a_new_leader_moves_nothing_before_it_knows_the_resources():
    cluster = Cluster(a=SMALL, b=LARGE)
    cluster.submit(resources={"gpu": 1})
    cluster.lead(a=SMALL, c=LARGE)
    assert cluster.hosts() == "bb"


def test_a_rebalance_whose_resources_are_taken_meanwhile_changes_nothing():
    cluster = Cluster(a=LARGE)
    cluster.submit(executors=1, workers=1, resources={"gpu": 1})
    cluster.ask(Rebalance("t", 1.0, parallelism={"model": 2}))
    cluster.submit("second", executors=1, workers=1, resources={"gpu": 1})
    cluster.nimbus.tick(12.0)
    assert (cluster.hosts(), cluster.hosts("second"), cluster.ask(GetTopology("t")).due_s) == ("a", "a", None)


@pytest.mark.parametrize(
    "asked",
    [{"cpu": -1}, {"cpu": True}, {"cpu": float("nan")}, {"memory_mb": "2G"}, {"resources": ["gpu"]},
     {"resources": {"a b": 1}}],
)  # fmt: skip
def test_bad_amounts_name_their_component(asked):
    with pytest.raises(InvalidConfig, match="bolt 'model'"):
        topology(**asked)


def test_tests_need_no_gpu():
    assert complete_topology(topology(resources={"gpu": 8}), sources={"lines": [["a"]]}).executed("model") == [("a",)]


def test_a_shortage_is_not_reported_once_only_slots_are_missing():
    cluster = Cluster(a=LARGE)
    cluster.submit("first", workers=2)
    cluster.submit(workers=1, resources={"gpu": 1})
    known = cluster.nimbus._topologies.find("t")
    cluster.ask(heartbeat("a", ports=(6700, 6701, 6702), resources=SMALL))
    assert "gpu" in known.shortage
    cluster.ask(heartbeat("a", resources=LARGE))
    assert known.shortage == ""
