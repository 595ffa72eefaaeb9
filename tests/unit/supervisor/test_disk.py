"""What a supervisor remembers, and that only one of them may."""

from __future__ import annotations

import os
import resource
import stat
from pathlib import Path

import pytest

from rainband.errors import Refused, StateLocked
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.runtime.host import directories, loop_progress
from rainband.supervisor.disk import IDENTITY, LOCK, MEMORY, SupervisorDisk, WorkerRecord
from rainband.supervisor.processes import ProcessIdentity

PLACEMENT = Placement(Executor("a", 1, 2), Slot("s", 6700), 1)
ASSIGNMENT = Assignment("t-1", 3, TopologyStatus.ACTIVE, (PLACEMENT,), {"s": "127.0.0.1"})


def test_memory_survives(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path)
    disk.memory.assignments["t-1"] = ASSIGNMENT
    disk.memory.workers[6700] = WorkerRecord("t-1", ProcessIdentity(7, 99, "boot"), 12345, 2)
    disk.memory.epoch = 4
    disk.save()
    before = disk.memory
    disk.close()
    again = SupervisorDisk(tmp_path)
    assert again.memory == before
    again.close()


def test_files_are_ours_alone(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path / "state")
    disk.save()
    directories.write_control(disk.topologies, "127.0.0.1:1", "token")
    for path in (tmp_path / "state").rglob("*"):
        assert stat.S_IMODE(path.stat().st_mode) == (0o700 if path.is_dir() else 0o600)
    disk.close()


def test_a_second_one_is_told_who_has_it(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path)
    with pytest.raises(StateLocked, match=f"in use by pid {os.getpid()}"):
        SupervisorDisk(tmp_path)
    disk.close()
    SupervisorDisk(tmp_path).close()


def test_state_that_cannot_be_used(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(Refused, match="cannot write to the state directory"):
        SupervisorDisk(tmp_path / "file" / "state")
    (tmp_path / "supervisor.json").write_text('{"supervisor": 7}')
    with pytest.raises(Refused, match=r"cannot read .*supervisor\.json"):
        SupervisorDisk(tmp_path)


def test_the_id_outlives_a_damaged_memory(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path)
    disk.save()
    disk.close()
    (tmp_path / MEMORY).unlink()
    again = SupervisorDisk(tmp_path)
    again.close()
    assert again.memory.supervisor == disk.memory.supervisor


def test_state_of_another_name(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path, "one")
    disk.save()
    disk.close()
    with pytest.raises(Refused, match="belongs to supervisor one, not two"):
        SupervisorDisk(tmp_path, "two")


@pytest.mark.parametrize("name", ["", "..", ".", "a/b", "-x", "a\n", "x" * 129, "../../etc"])
def test_no_topology_id_leads_elsewhere(tmp_path: Path, name: str) -> None:
    with pytest.raises(Refused):
        directories.home_of(tmp_path, name)


def test_removed_homes_leave_nothing(tmp_path: Path) -> None:
    disk = SupervisorDisk(tmp_path)
    (disk.home("t-1") / "code").mkdir(parents=True)
    (disk.topologies / "no id").mkdir()
    assert disk.homes() == ["t-1"]
    (disk.topologies / "no id").rmdir()
    disk.remove_home("t-1")
    disk.remove_home("t-2")
    (disk.topologies / ".t-3.partial").mkdir()
    (tmp_path / ".supervisor.json.4711").write_text("{")
    disk.save()
    disk.sweep()
    assert list(disk.topologies.iterdir()) == []
    assert sorted(path.name for path in tmp_path.iterdir()) == ["logs", IDENTITY, MEMORY, LOCK, "topologies"]
    disk.close()


def test_a_home_that_cannot_be_read_is_not_gone(tmp_path: Path) -> None:
    """A worker asks: it would end. Without a free descriptor nobody can tell, and it goes on."""
    slot = PLACEMENT.slot
    assert not directories.is_placed(tmp_path / "gone", slot)
    assert not directories.is_placed(tmp_path, slot)
    directories.write_assignment(tmp_path, ASSIGNMENT)
    assert directories.is_placed(tmp_path, slot)
    assert not directories.is_placed(tmp_path, Slot("s", 6701))
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, hard))
    try:
        placed = directories.is_placed(tmp_path, slot)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert placed
    (tmp_path / directories.ASSIGNMENT).write_bytes(b"\xc1")
    assert not directories.is_placed(tmp_path, slot)


def test_assignment_and_control_files(tmp_path: Path) -> None:
    assert directories.read_assignment(tmp_path) is None
    directories.write_assignment(tmp_path, ASSIGNMENT)
    assert directories.read_assignment(tmp_path) == ASSIGNMENT
    (tmp_path / directories.ASSIGNMENT).write_bytes(b"\xc1")
    assert directories.read_assignment(tmp_path) is None
    assert directories.read_control(tmp_path) is None
    directories.write_control(tmp_path, "127.0.0.1:9", "abc")
    assert directories.read_control(tmp_path) == ("127.0.0.1:9", "abc")


def test_progress_is_seen_by_others(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="progress"):
        loop_progress.LoopProgress(tmp_path, 6700)
    writer = loop_progress.LoopProgress(tmp_path, 6700, write=True)
    reader = loop_progress.LoopProgress(tmp_path, 6700)
    assert reader.read() == (0, 0)
    writer.write(5, 17)
    writer.current_task[0] = 3
    assert (reader.read(), reader.current_task[0]) == ((5, 17), 3)
    reader.close()
    writer.close()
