"""Scheduled savepoints continue, and keep their order, after the clock was set back."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kit.clusters import WALL
from rainband.client.backups import schedule
from rainband.client.backups.schedule import SavepointSchedule
from rainband.errors import StoreError
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.records.statistics import TopologySummary

DAY_S = 86_400


class Scene:
    """Stands for Nimbus and the clock. Each savepoint file contains its number."""

    def __init__(self, folder):
        self.folder = folder
        self.time = WALL
        self.taken = 0
        self.is_broken = False
        self.schedule = SavepointSchedule(self, folder / "spare", self)

    def wall(self):
        return self.time

    def call(self, request):
        placement = Placement(Executor("count", 1, 1), Slot("a", 6700), 1)
        assignment = Assignment("shop-1", 1, TopologyStatus.ACTIVE, (placement,), {})
        summary = TopologySummary("shop", "shop-1", assignment.status, workers=1, executors=1, tasks=1, uptime_s=0)
        return replace(summary, workers_running=1, assignment=assignment)

    def take(self, *arguments):
        if self.is_broken:
            raise StoreError("no room")
        self.taken += 1
        return SimpleNamespace(at=self.time, lineage=None, topology_id="shop-1")

    def look(self, after_s):
        """Returns the numbers of the stored savepoints, in the order of their names."""
        self.time += after_s
        config = {
            "topology.savepoint.url": str(self.folder),
            "topology.savepoint.interval.secs": 60,
            "topology.savepoint.kept": 2,
        }
        self.schedule.look([(SimpleNamespace(name="shop", config=config), "line")])
        return [int(path.read_text()) for path in sorted(self.folder.glob("shop/*.savepoint"))]


@pytest.fixture
def scene(tmp_path, monkeypatch):
    scene = Scene(tmp_path)
    monkeypatch.setattr(schedule, "with_savepoint", scene.take)
    monkeypatch.setattr(schedule, "write_scheduled", lambda path, *rest: path.write_text(str(scene.taken)))
    return scene


@pytest.mark.parametrize("back_s", [30, DAY_S])
def test_savepoints_continue_and_the_newest_sorts_last(scene, back_s):
    assert scene.look(0) == [1]
    assert scene.look(-back_s) == [1, 2]
    assert scene.look(59) == [1, 2]
    assert scene.look(1) == [2, 3]


def test_a_failed_savepoint_is_retried(scene):
    scene.is_broken = True
    assert scene.look(0) == []
    scene.is_broken = False
    assert scene.look(1) == []
    assert scene.look(-DAY_S) == [1]
