"""Storm's routes give its monitors the names and types that they expect."""

import json
import urllib.request

import pytest

from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.core.config.settings import Config
from rainband.records.history import ComponentPoint, HistoryPoint
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.sources import IterableSpout
from rainband.ui.server import PageServer
from rainband.ui.storm_api import counted_in


class Check(Bolt):
    def prepare(self, context):
        context.report_error(ValueError("no rain"))

    def execute(self, tup):
        pass


@pytest.fixture(scope="module")
def get(tmp_path_factory):
    def answer(path):
        headers = {"Authorization": f"Bearer {server.token}"}
        request = urllib.request.Request(f"{server.address}/api/v1/{path}", headers=headers)
        with urllib.request.urlopen(request) as response:
            return json.load(response)

    builder = TopologyBuilder("numbers")
    builder.set_spout("numbers", IterableSpout(range(7), outputs=["n"]))
    builder.set_bolt("check", Check(), parallelism=2, cpu=0.5, memory_mb=100).all_grouping("numbers")
    state = tmp_path_factory.mktemp("state")
    cluster = LocalCluster(supervisors=2, config={"supervisor.resources": {"cpu": 2, "memory_mb": 500}})
    with cluster, PageServer(cluster, Config({"ui.port": 0}), state) as server:
        cluster.submit(builder.create_topology()).wait_drained(60)
        yield answer


def test_summaries(get):
    cluster = get("cluster/summary?window=60")
    assert (cluster["topologies"], cluster["slotsUsed"], cluster["stormVersion"].count(".")) == (1, 1, 2)
    assert [one["status"] for one in get("nimbus/summary")["nimbuses"]] == ["Leader"]
    assert sum(one["slotsTotal"] for one in get("supervisor/summary")["supervisors"]) == cluster["slotsTotal"]


def test_resources(get):
    cluster, page = get("cluster/summary"), get("topology/numbers")
    assert (cluster["totalCpu"], cluster["availMem"], cluster["cpuAssignedPercentUtil"]) == (400, 800, 25)
    assert [one["usedMem"] for one in get("supervisor/summary")["supervisors"]] == [200, 0]
    assert [one["assignedCpu"] for one in (page, *page["workers"], *page["bolts"])] == [100, 100, 50]


def test_a_topology_by_its_id(get):
    (listed,) = get("topology/summary")["topologies"]
    page = get(f"topology/{listed['id']}?window=7200&sys=0")
    assert (page["name"], page["windowHint"], page["msgTimeout"]) == ("numbers", "2h 0m 0s", 30)
    assert [(one["emitted"], one["transferred"], one["acked"]) for one in page["topologyStats"]] == [(7, 14, 7)] * 4
    (bolt,) = page["bolts"]
    assert (bolt["boltId"], bolt["executors"], bolt["executed"]) == ("check", 2, 14)
    assert "no rain" in bolt["lastError"]
    assert page["workers"][0]["componentNumTasks"] == {"numbers": 1, "check": 2}
    metrics = get(f"topology/{listed['id']}/metrics?window=:all-time")
    assert metrics["bolts"][0]["executed"] == [{"component_id": "numbers", "stream_id": "default", "value": 14}]


def test_a_window_counts_only_its_own_time():
    spout = ComponentStatistics("lines", kind="spout", emitted=1000, transferred=2000, acked=900, failed=100)
    points = [HistoryPoint(at, acked=5, components={"lines": ComponentPoint(emitted=5)}) for at in (1, 2)]
    recent = counted_in(Statistics("t", acked=900, components={"lines": spout}), points).components["lines"]
    assert (recent.emitted, recent.transferred, recent.acked, recent.failed) == (10, 20, 10, 0)
