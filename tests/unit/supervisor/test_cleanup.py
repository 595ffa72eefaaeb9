"""A supervisor's directory is kept as it should be, and nothing that goes wrong there ends the supervisor."""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from rainband.records.heartbeats import HeartbeatReply
from rainband.records.placement import Assignment, TopologyStatus
from rainband.runtime.host import directories
from rainband.runtime.host.overflow_folders import overflow_path
from rainband.supervisor.cleanup import LOGS_S, WARM_S, DirectoryCleanup, outdated
from rainband.supervisor.core import ReportTimes, SupervisorCore
from rainband.supervisor.disk import SupervisorDisk

WALL = 10_000.0
KEPT_S = 1000.0


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SupervisorDisk]:
    made = SupervisorDisk(tmp_path)
    directories.write_control(made.topologies, "127.0.0.1:1", "token")
    yield made
    made.close()


def upkeep_of(disk: SupervisorDisk) -> DirectoryCleanup:
    """Nimbus has assigned all homes that are there now, and has then taken them away."""
    core = core_of(disk, assigned=disk.homes())
    core.answered(HeartbeatReply(), 0.0)
    return cleanup_of(disk, core)


def core_of(disk, assigned):
    disk.memory.assignments = {name: Assignment(name, 1, TopologyStatus.ACTIVE, (), {}) for name in assigned}
    return SupervisorCore(disk.memory, {}, ReportTimes(1.0, 30.0, 1.0), 0.0)


def cleanup_of(disk, core):
    introduce = partial(directories.write_control, disk.topologies, "127.0.0.1:2", "token")
    return DirectoryCleanup(disk, introduce, KEPT_S, core)


def lose_the_memory(core):
    core.memory.assignments.clear()
    core.answered(HeartbeatReply(), 0.0)


def meet_an_outdated_nimbus(core):
    core.answered(HeartbeatReply(unknown=("t-1",)), 0.0)


def lose_the_id_to_another_supervisor(core):
    core.heard = True
    for now in (0.0, 31.0):
        core.unanswered("two supervisors use the id", True, now)


@pytest.mark.parametrize("accident", [lose_the_memory, meet_an_outdated_nimbus, lose_the_id_to_another_supervisor])
def test_a_home_stays_unless_nimbus_has_released_it(disk, accident, caplog):
    disk.home("t-1").mkdir()
    accident(core := core_of(disk, assigned=["t-1"]))
    assert core.needed() == set()
    cleanup = cleanup_of(disk, core)
    for now in (1.0, 2.0):
        cleanup.clean(core.needed(), now, WALL)
    assert disk.homes() == ["t-1"]
    (record,) = caplog.records
    assert record.getMessage().startswith(f"keeping {disk.home('t-1')}")


def test_homes_that_nobody_needs_go(disk: SupervisorDisk) -> None:
    for name in ("t-1", "t-2"):
        disk.home(name).mkdir()
    upkeep_of(disk).clean({"t-2"}, 1.0, WALL)
    assert disk.homes() == ["t-2"]
    assert directories.read_control(disk.topologies) == ("127.0.0.1:1", "token")


def test_a_removed_directory_is_made_again(disk: SupervisorDisk, caplog: pytest.LogCaptureFixture) -> None:
    cleanup = upkeep_of(disk)
    shutil.rmtree(disk.topologies)
    cleanup.clean({"t-1"}, 1.0, WALL)
    cleanup.clean({"t-1"}, 1.0, WALL)
    assert directories.read_control(disk.topologies) == ("127.0.0.1:2", "token")
    (record,) = caplog.records
    assert record.getMessage().endswith("topologies was deleted by someone else; recreating it")


def test_what_the_system_refuses_is_said_once(disk: SupervisorDisk, caplog: pytest.LogCaptureFixture) -> None:
    cleanup = upkeep_of(disk)
    shutil.rmtree(disk.topologies)
    disk.topologies.write_text("")
    for _ in range(2):
        cleanup.clean(set(), 1.0, WALL)
    (record,) = caplog.records
    assert record.levelno == logging.ERROR
    assert "topologies" in record.getMessage()
    disk.topologies.unlink()
    cleanup.clean(set(), 1.0, WALL)
    assert disk.homes() == []


def test_logs_go_when_nobody_needs_them_and_nothing_was_written_lately() -> None:
    written = {"old": 8.0, "needed": 8.0, "fresh": 10.0, "empty": 0.0}
    assert outdated(written, {"needed"}, 10.0) == ["empty", "old"]
    assert outdated({}, {"needed"}, 10.0) == []


def log(disk: SupervisorDisk, topology_id: str, name: str, at: float) -> Path:
    path = disk.log(topology_id, 6700).with_name(name)
    path.parent.mkdir(exist_ok=True)
    path.write_text("what it printed")
    os.utime(path, (at, at))
    return path


def test_old_logs_of_topologies_that_are_gone_are_deleted(disk: SupervisorDisk) -> None:
    old = log(disk, "old-1", "worker-6700.log", WALL - KEPT_S - 1)
    kept = [
        log(disk, "running-1", "worker-6700.log", WALL - KEPT_S - 1),
        log(disk, "lately-1", "worker-6700.log.1", WALL - KEPT_S - 1),
        log(disk, "lately-1", "worker-6700.log", WALL - KEPT_S + 1),
    ]
    cleanup = upkeep_of(disk)
    cleanup.clean({"running-1"}, 1.0, WALL)
    assert not old.parent.exists()
    assert all(path.exists() for path in kept)
    cleanup.clean({"running-1"}, 1.0 + LOGS_S / 2, WALL + 10)
    assert all(path.exists() for path in kept)
    cleanup.clean({"running-1"}, 1.0 + LOGS_S, WALL + 10)
    assert [path.exists() for path in kept] == [True, False, False]


def test_a_warm_up_that_no_worker_takes_goes_a_while_after_its_copy(disk):
    cleanup, warm = upkeep_of(disk), directories.warm_directory(disk.topologies, "t-1-7", 6700)
    warm.mkdir()
    for now, copying in ((0.0, ["t-1-7"]), (1000.0, ["t-1-7"]), (999.0 + WARM_S, [])):
        cleanup.clean(set(), now, WALL, copying)
        assert warm.exists()
    cleanup.clean(set(), 1000.0 + WARM_S, WALL)
    assert not warm.exists()


@pytest.mark.parametrize(("size_mb", "deleted"), [(100, []), (10, ["shop-2-1"]), (1, ["shop-2-1", "shop-3-1"])])
def test_old_logs_give_way_until_the_disk_has_room(disk, monkeypatch, size_mb, deleted):
    runs = ["shop-1-1", "shop-2-1", "shop-3-1", "other-4-1", "shop-5-1", "shop-6-1"]
    for age, run in enumerate(reversed(runs)):
        path = log(disk, run, "worker-6700.log", 0)
        os.truncate(path, 10 if run == "shop-1-1" else 2 << 20)
        os.utime(path, (WALL - age, WALL - age))

    def measure_disk(path):
        used = sum(map(disk.measure_logs, disk.logs_written()))
        return SimpleNamespace(total=size_mb << 20, free=max(0, (size_mb << 20) - used))

    monkeypatch.setattr(shutil, "disk_usage", measure_disk)
    upkeep_of(disk).clean({"shop-6-1"}, 1.0, WALL)
    assert [run for run in runs if run not in disk.logs_written()] == deleted


def test_only_dropped_overflow_folders_are_deleted(disk):
    folders = [("wc", 0), ("wc", 1), ("other", 0)]
    for name, drops in folders:
        overflow_path(disk.state, name, drops).mkdir(parents=True)
        (overflow_path(disk.state, name, drops) / "late-1-00000001.jsonl").touch()
    core = core_of(disk, assigned=())
    cleanup = cleanup_of(disk, core)
    cleanup.clean((), 0.0, WALL)
    assert set(cleanup.overflow) == set(folders)
    core.answered(HeartbeatReply(dropped_overflow=(("wc", 0),)), 0.0)
    cleanup.clean((), 1.0, WALL)
    assert sorted(os.listdir(disk.state / "overflow")) == ["other", "wc@1"]
