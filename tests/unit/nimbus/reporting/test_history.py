"""A day of history: points every ten seconds, fewer for what is long ago, and never more than fits."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from kit.clusters import beat
from rainband.core.metrics.histogram import bucket_of
from rainband.nimbus.reporting.history import HistoryRecorder
from rainband.nimbus.store.history_points import joined, totals
from rainband.nimbus.store.history_store import POINTS_MAX, HistoryStore
from rainband.records.heartbeats import ErrorRecord, WorkerState
from rainband.records.history import ComponentPoint, HistoryPoint, WorkersPoint
from rainband.records.placement import TopologyStatus
from rainband.records.requests import Failure, GetErrors, GetHistory, GetStatistics, ListTopologies, Request, Response
from rainband.records.statistics import (
    ComponentStatistics,
    Errors,
    Latency,
    Statistics,
    Topologies,
    TopologySummary,
    WorkerLoad,
)

DAY = 1_700_000_000.0


class Core:
    """Answers for topologies that acked ten rows in each second since they were submitted."""

    def __init__(self, *names: str) -> None:
        self.submitted = dict.fromkeys(names, 0.0)
        self.errors: tuple[ErrorRecord, ...] = ()
        self.asked = 0
        self.now = 0.0

    def answer(self, request: Request) -> Response:
        if isinstance(request, ListTopologies):
            rows = [TopologySummary(name, f"{name}-1", TopologyStatus.ACTIVE, 1, 1, 1, 0.0) for name in self.submitted]
            return Topologies(tuple(rows))
        if isinstance(request, GetErrors):
            return Errors(self.errors)
        assert isinstance(request, GetStatistics)
        if request.name not in self.submitted:
            return Failure("topology_not_found", "gone")
        self.asked += 1
        acked = int(10 * (self.now - self.submitted[request.name]))
        bolt = ComponentStatistics("bolt", executed=2 * acked, busy=0.5, latency=Latency(1, 0.001, 0.002))
        buckets = {bucket_of(0.1): 100}
        return Statistics(
            request.name, f"{request.name}-1", acked=acked, pending=7, latency_buckets=buckets,
            components={"bolt": bolt},
        )  # fmt: skip

    def run(self, recorder: HistoryRecorder, seconds: int) -> None:
        for _ in range(seconds):
            recorder.look(self.answer, self.now, DAY + self.now)
            self.now += 1.0


def test_each_topology_has_a_point_every_ten_seconds() -> None:
    core = Core("a", "b", "c")
    recorder = HistoryRecorder(HistoryStore(None))
    core.run(recorder, 121)
    for name in core.submitted:
        points = recorder.answer(GetHistory(name), DAY + core.now).points
        assert len(points) >= 9
        assert all(10 <= point.seconds <= 12 for point in points)
        assert all(point.acked == 10 * point.seconds for point in points)
        assert points[0].components["bolt"].executed == 2 * points[0].acked
        assert points[0].pending == 7
    assert core.asked <= 40, "and nobody looks more often than that"


def test_a_new_version_goes_on_under_the_same_name() -> None:
    core = Core("a")
    recorder = HistoryRecorder(HistoryStore(None))
    core.run(recorder, 101)
    core.submitted["a"] = core.now
    core.run(recorder, 100)
    points = recorder.answer(GetHistory("a"), DAY + core.now).points
    assert min(point.acked for point in points) >= 0
    assert len(points) >= 18


@pytest.mark.parametrize(("at", "changes"), [(1000, {"acked": 0, "workers_wanted": 1}), (1020, {"lost": 5})])
def test_a_late_report_or_a_count_that_falls_is_no_burst(at: int, changes: dict[str, int]) -> None:
    class Disturbed(Core):
        def answer(self, request: Request) -> Response:
            found = super().answer(request)
            return replace(found, **changes) if isinstance(found, Statistics) and self.now == at else found

    core, recorder = Disturbed("a"), HistoryRecorder(HistoryStore(None))
    core.now = 1000.0
    core.run(recorder, 45)
    assert [point.acked for point in recorder.answer(GetHistory("a"), DAY + core.now).points] == [100] * 4


def test_a_topology_that_is_gone_has_its_history_still() -> None:
    core = Core("a")
    recorder = HistoryRecorder(HistoryStore(None))
    core.run(recorder, 61)
    del core.submitted["a"]
    core.run(recorder, 60)
    assert len(recorder.answer(GetHistory("a"), DAY + core.now).points) >= 5
    assert recorder.answer(GetHistory("a", 30.0), DAY + core.now).points == ()


def test_errors_are_known_after_a_restart(tmp_path: Path) -> None:
    core = Core("a", "b")
    recorder = HistoryRecorder(HistoryStore(tmp_path))
    core.errors = (ErrorRecord("bolt", 1, "host", 6700, DAY, "ValueError: no", "Traceback ...", count=3),)
    core.run(recorder, 21)
    recorder.store.close()
    assert HistoryStore(tmp_path).errors() == {"a-1": core.errors, "b-1": core.errors}


def day(store: HistoryStore, seconds: int) -> None:
    for at in range(0, seconds, 10):
        bolt = ComponentPoint(executed=200, busy=0.5, p99_s=0.1 if at % 60 else 0.3)
        buckets = {bucket_of(0.1): 99, bucket_of(0.3): 1}
        store.append("a", HistoryPoint(DAY + at, 10.0, acked=100, latency_buckets=buckets, components={"bolt": bolt}))


@pytest.mark.slow
def test_what_is_long_ago_is_joined_and_nothing_of_a_day_is_lost(tmp_path: Path) -> None:
    store = HistoryStore(tmp_path)
    hours = 5 * 3600
    day(store, hours)
    points = store.read("a", DAY - 1)
    assert len(points) <= POINTS_MAX
    assert sum(point.acked for point in points) == 10 * hours
    assert sum(point.seconds for point in points) == hours
    assert points[0].components["bolt"].busy == pytest.approx(0.5)
    assert points[0].components["bolt"].p99_s == 0.3
    assert points[0].latency.p50_s == pytest.approx(0.1, rel=0.02)
    store.close()
    assert HistoryStore(tmp_path).read("a", DAY - 1) == points, "also after a restart"


def test_older_than_a_day_is_forgotten() -> None:
    store = HistoryStore(None)
    for hour in range(30):
        store.append("a", HistoryPoint(DAY + 3600 * hour, 10.0))
    assert [point.at for point in store.read("a", 0.0)] == [DAY + 3600 * hour for hour in range(5, 30)]


def test_a_full_file_forgets_the_oldest() -> None:
    store = HistoryStore(None, bytes_max=400_000)
    day(store, 20_000)
    points = store.read("a", DAY - 1)
    assert store.trouble == ""
    assert points[-1].at == DAY + 19_990


def test_a_disk_that_fails_costs_the_history_and_nothing_else(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("no directory")
    store = HistoryStore(tmp_path / "file")
    store.append("a", HistoryPoint(DAY))
    assert store.read("a", 0.0) == []
    assert "cannot store the history" in store.trouble


def test_points_have_the_memory_and_cpu_of_live_workers_and_keep_a_peak_when_they_are_merged():
    workers = (
        beat("a-1", 6700, rss_bytes=100),
        beat("a-1", 6701, rss_bytes=300),
        beat("a-1", 6702, rss_bytes=900, state=WorkerState.CRASHED),
    )
    loads = WorkerLoad("h", 6700, cpu=0.5), WorkerLoad("h", 6701, cpu=0.25)
    point = totals(Statistics("a", workers=workers, worker_loads=loads), DAY)
    assert point.workers == WorkersPoint(rss_bytes=400, rss_bytes_max=300, cpu=0.75, cpu_max=0.5)
    unmeasured, idle = HistoryPoint(DAY - 10), HistoryPoint(DAY + 10, workers=WorkersPoint(50, 50, 0.25, 0.25))
    assert joined([unmeasured, point, idle]).workers == WorkersPoint(400, 300, 0.5, 0.375)
