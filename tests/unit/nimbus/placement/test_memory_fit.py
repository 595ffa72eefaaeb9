"""No step of the autoscaler leaves too little memory, and a rebalance or deploy that does gets a warning."""

import pytest
from msgspec.structs import replace

from kit.clusters import WALL, beat, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.deploys import CheckLoad
from rainband.records.heartbeats import LoadedMemory, StateSize, TaskCount
from rainband.records.placement import Slot
from rainband.records.requests import Failure, GetStatistics, Rebalance, Submit
from rainband.runtime.health.memory import MB

IMPORTS_MB = 30
AUTOSCALED = {"topology.autoscale.workers.max": 4, "topology.autoscale.window.secs": 4}


class Scene:
    """An idle word count with one worker on each host. The keywords are what its workers and supervisors measure.

    `models` has the megabytes that each task of a component loads, in their order within a worker.
    """

    def __init__(self, limits=(200, 200), config=None, models=None, gained_mb=0, keys=0, left_mb=10_000, is_old=False):
        self.limits = dict(zip("abcd", limits, strict=False))
        self.models = models or {}
        self.gained_mb = gained_mb
        self.keys = keys
        self.left_mb = left_mb
        self.is_old = is_old
        self.now = 0.0
        self.nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)
        for name in self.limits:
            self.ask(heartbeat(name, ports=(6700,)))
        plan = word_count(workers=len(limits))
        count = replace(plan.components["count"], stateful=bool(keys))
        self.plan = replace(plan, config=plan.config | (config or {}), components=plan.components | {"count": count})
        self.ask(Submit("wc", self.plan.encode()))
        self.run(1)

    @property
    def entry(self):
        return self.nimbus.find_entry("wc")

    def ask(self, request):
        answer = self.nimbus.handle(request, self.now, WALL)
        assert not isinstance(answer, Failure), answer
        return answer

    def report(self, name):
        assignment = self.entry.assignment
        tasks = []
        loaded = {}
        for placement in assignment.on(Slot(name, 6700)):
            executor = placement.executor
            for task in range(executor.first, executor.last + 1):
                state = StateSize(self.keys, self.keys * 100) if executor.component == "count" else None
                tasks.append(TaskCount(task=task, component=executor.component, state=state))
                sizes = loaded.setdefault(executor.component, [])
                sizes.append([*self.models.get(executor.component, ()), 0, 0, 0, 0][len(sizes)] * MB)
        if not tasks:
            return []
        measured = LoadedMemory(IMPORTS_MB * MB, {name: tuple(sizes) for name, sizes in loaded.items()})
        fields = {
            "version": assignment.version,
            "host": assignment.hosts[name],
            "rss_bytes": (IMPORTS_MB + self.gained_mb) * MB + sum(map(sum, loaded.values())),
            "memory_left_bytes": self.left_mb * MB,
            "loaded_memory": None if self.is_old else measured,
        }
        return [beat(self.entry.topology_id, 6700, 1, *tasks, **fields)]

    def run(self, seconds):
        for _ in range(seconds):
            self.now += 1
            self.nimbus.tick(self.now)
            for name, limit in self.limits.items():
                self.ask(heartbeat(name, *self.report(name), ports=(6700,), worker_memory_mb=limit))

    def check_deploy(self, workers):
        plan = replace(self.plan, config=self.plan.config | {"topology.workers": workers})
        return self.ask(CheckLoad("t", plan.encode(), begins_deploy=True)).memory_warning


FITTING = {
    "small state": {"keys": 9, "gained_mb": 60},
    "shared model": {"keys": 9, "gained_mb": 5, "models": {"count": [100]}},
    "model of the first row": {"gained_mb": 30, "limits": (120, 120)},
    "state on disk": {"keys": 9, "gained_mb": 100, "config": {"topology.state.memory.mb": 100}},
    "no limit": {"keys": 9, "gained_mb": 1000, "limits": (None, None)},
    "old workers": {"keys": 9, "gained_mb": 40, "is_old": True},
}
SHORT = {
    "large state": {"keys": 9, "gained_mb": 70},
    "two models": {"models": {"lines": [70], "count": [70]}},
    "model for each task": {"models": {"count": [40, 40]}},
    "unknown sharing": {"models": {"split": [70]}},
    "full host": {"keys": 9, "gained_mb": 1000, "limits": (None, None), "left_mb": 900},
    "old workers": {"keys": 9, "gained_mb": 70, "is_old": True},
}


@pytest.mark.parametrize("measured", FITTING.values(), ids=FITTING)
def test_fewer_workers_with_room_get_no_warning(measured):
    scene = Scene(**measured)
    assert scene.check_deploy(1) == ""
    assert scene.ask(Rebalance("wc", None, 1)).memory_warning == ""


@pytest.mark.parametrize("measured", SHORT.values(), ids=SHORT)
def test_fewer_workers_without_room_get_a_warning(measured):
    scene = Scene(**measured)
    assert scene.check_deploy(2) == ""
    for warning in scene.check_deploy(1), scene.ask(Rebalance("wc", None, 1)).memory_warning:
        assert warning.startswith("wc may run out of memory: with 1 worker, ")
        assert warning.endswith("rainband rebalance wc -n 2")


def test_the_advice_also_restores_the_executors():
    scene = Scene(**SHORT["large state"])
    warning = scene.ask(Rebalance("wc", None, 1, {"count": 1})).memory_warning
    assert warning.endswith("rainband rebalance wc -n 2 -e count=2")


def test_the_limit_of_the_host_that_stays_decides():
    outcomes = set()
    for limits in (200, 400), (400, 200):
        scene = Scene(limits, keys=9, gained_mb=70)
        warning = scene.ask(Rebalance("wc", 0.0, 1)).memory_warning
        outcomes.add(warning.partition(". ")[0].partition("would ")[2])
    assert outcomes == {"", "need about 170 MB of memory, which is over 80% of its limit of 200 MB"}


def test_reservations_raise_the_limit_of_the_worker_that_stays():
    scene = Scene(keys=9, gained_mb=70)
    plan = replace(scene.plan, config={"topology.workers": 1, "topology.component.resources": {"memory_mb": 100}})
    for name in scene.limits:
        offered = {"resources": {"memory_mb": 1000}, "worker_memory_mb": 200}
        scene.ask(heartbeat(name, *scene.report(name), ports=(6700,), **offered))
    answer = scene.ask(CheckLoad("t", plan.encode()))
    assert (answer.done, answer.memory_warning) == (True, "")


def test_the_autoscaler_keeps_the_workers_and_says_why_once():
    scene = Scene(config=AUTOSCALED, **SHORT["two models"])
    scene.run(30)
    (line,) = [line for line in scene.nimbus.news.take() if "autoscaling" in line]
    assert "left the size unchanged: with 1 worker, a worker on 127.0.0.1 would need about 170 MB" in line
    assert scene.ask(GetStatistics("wc")).workers_wanted == 2


def test_the_autoscaler_goes_down_as_far_as_memory_allows():
    scene = Scene((200,) * 4, config=AUTOSCALED, models={"lines": [70], "count": [70]})
    scene.run(20)
    assert any("autoscaling from 4 to" in line for line in scene.nimbus.news.take())
    scene.run(80)
    assert 1 < scene.entry.workers_wanted < 4


def test_the_autoscaler_drops_tasks_together_with_their_models():
    scene = Scene(config=AUTOSCALED, **SHORT["unknown sharing"])
    scene.run(20)
    assert any("autoscaling from 2 to 1 worker" in line for line in scene.nimbus.news.take())
