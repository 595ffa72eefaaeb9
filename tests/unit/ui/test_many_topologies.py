"""The overview and the metrics take the same few requests for any number of topologies."""

import pytest

from kit.clusters import WALL, word_count
from rainband.errors import WireError
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.requests import GetAllStatistics, GetStatistics, Submit
from rainband.ui.cluster_view import ClusterView

NAMES = [f"t{number}" for number in range(12)]


class Nimbus:
    def __init__(self, unknown=()):
        self.core = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)
        self.unknown, self.asked = unknown, []
        for name in NAMES:
            self.core.handle(Submit(name, word_count(name).encode()), 0.0, WALL)

    def call(self, request):
        self.asked.append(type(request))
        if isinstance(request, self.unknown):
            raise WireError("Nimbus does not support this request")
        return self.core.handle(request, 0.0, WALL)


@pytest.mark.parametrize(("unknown", "requests"), [((), 5), (GetAllStatistics, 29)], ids=["current", "older"])
def test_all_topologies_are_shown(unknown, requests):
    nimbus = Nimbus(unknown)
    assert [row.name for row in ClusterView(nimbus).topologies().topologies] == NAMES
    metrics = ClusterView(nimbus).metrics()
    assert all(f'topology="{name}"' in metrics for name in NAMES)
    assert len(nimbus.asked) == requests


def test_statistics_that_exceed_a_message_come_in_pages(monkeypatch):
    monkeypatch.setattr("rainband.nimbus.reporting.queries.PAGE_BYTES", 1)
    nimbus = Nimbus()
    assert [row.name for row in ClusterView(nimbus).topologies().topologies] == NAMES
    assert (nimbus.asked.count(GetAllStatistics), nimbus.asked.count(GetStatistics)) == (12, 0)
