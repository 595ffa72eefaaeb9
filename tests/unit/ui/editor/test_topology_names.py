"""Two flows never share a topology, and a running flow keeps its own."""

import pytest

from rainband.topology.streams import is_name
from rainband.ui.editor.folder import Folder
from rainband.ui.editor.topology_names import TopologyNames

LONG = "x" * 40


@pytest.fixture
def names(tmp_path):
    return TopologyNames(Folder(tmp_path))


def save(names, flow, text):
    names.folder.save(flow, text, None, overwrite=True)


@pytest.mark.parametrize("flows", [("売上", "注文", "table"), ("my flow", "my-flow"), (f"{LONG}1", f"{LONG}2", LONG)])
@pytest.mark.parametrize("direction", [1, -1])
def test_flows_with_similar_names_and_the_same_text_keep_topologies_of_their_own(names, flows, direction):
    cluster, topologies = {}, {}
    for flow in flows[::direction]:
        topologies[flow] = names.find(flow, cluster.get)
        cluster[topologies[flow]] = "SELECT 1"
        names.record(flow, topologies[flow])
        save(names, flow, "SELECT 1")
    assert len(cluster) == len(flows)
    assert all(map(is_name, cluster))
    assert topologies[flows[-1]] == flows[-1]
    assert {flow: TopologyNames(names.folder).find(flow, cluster.get) for flow in flows} == topologies


def test_a_flow_that_runs_under_a_shortened_name_keeps_it_also_after_an_edit(names):
    running = "CREATE VIEW a AS SELECT 1; CREATE VIEW b AS SELECT 2"
    cluster = {"my-flow": running}
    save(names, "my  flow", "CREATE VIEW c AS SELECT 1")
    save(names, "my flow", running.replace("2", "3"))
    found = {flow: names.find(flow, cluster.get) for flow in ("my flow", "my  flow", "my-flow")}
    assert found["my flow"] == "my-flow"
    assert len(set(found.values())) == 3
    save(names, "my   flow", running)
    assert names.find("my flow", cluster.get) == "my-flow"


def test_a_plain_name_needs_no_cluster(names):
    save(names, "shop", "SELECT 1")
    assert names.find("shop", pytest.fail) == "shop"
