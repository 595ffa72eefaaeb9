"""Backups and scheduled savepoints, against the core of Nimbus."""

import hashlib

import msgspec
import pytest

from kit.clusters import WALL, beat, heartbeat, word_count
from rainband import State, StatefulBolt, TopologyBuilder
from rainband.client.backups.archive import Restorer, read_backup, write_backup
from rainband.client.blobs import upload
from rainband.client.deploys.steps import rollback_target
from rainband.errors import InvalidTopology, Refused, SavepointOutdated
from rainband.messaging.rpc.calls import error_of
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.backups import SCHEDULED, ScheduleReport
from rainband.records.deploys import GetVersions
from rainband.records.requests import (
    Deactivate,
    Failure,
    GetStatistics,
    GetTopology,
    Kill,
    ListTopologies,
    Submit,
    TakeSavepoint,
)
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.sources import IterableSpout


class Nimbus:
    def __init__(self):
        self.blobs = MemoryBlobs()
        self.core, self.now = NimbusCore(MemoryStore(), self.blobs, {}, 0.0), 0.0
        self.call(heartbeat())

    def call(self, request):
        answer = self.core.handle(request, self.now, WALL + self.now)
        if isinstance(answer, Failure):
            raise error_of(answer)
        return answer

    def submit(self, plan, code=b"code", **more):
        upload(self, digest := hashlib.sha256(code).hexdigest(), code, None)
        return self.call(Submit(plan.name, msgspec.structs.replace(plan, bundle=digest).encode(), **more)).topology_id


class Count(StatefulBolt):
    times = State(0)

    def execute(self, tup):
        self.times += 1


def counting(url):
    builder = TopologyBuilder("wc", config={"topology.savepoint.url": url, "topology.savepoint.interval.secs": 600})
    builder.set_spout("words", IterableSpout(["rain"], outputs=["word"]))
    builder.set_bolt("count", Count()).fields_grouping("words", ["word"])
    return builder.create_topology().plan


def test_a_topology_without_state_keeps_its_positions_versions_and_status(tmp_path):
    old, new, path = Nimbus(), Nimbus(), tmp_path / "backup"
    old.submit(word_count())
    topology_id = old.submit(word_count(), b"new code", replace=True, wait_s=0.0, active=False)
    old.call(heartbeat("a", beat(topology_id, positions={5: b"\x07"})))
    assert write_backup(path, ["wc", "gone"], old, True, pytest.fail) == {"wc": ""}
    Restorer(new, path, pytest.fail).restore(read_backup(path)[0][0])
    summary, versions = new.call(GetTopology("wc")), new.call(GetVersions("wc"))
    assert (summary.status, summary.assignment.positions) == ("INACTIVE", {5: b"\x07"})
    assert (versions.running.number, versions.earlier) == (2, old.call(GetVersions("wc")).earlier)
    new.call(Submit("wc", versions.earlier[0].plan, replace=True, rollback_to=1))  # its code is there


def test_a_backup_names_the_versions_that_it_lacks(tmp_path):
    nimbus, path, lost = Nimbus(), tmp_path / "backup", []
    nimbus.submit(word_count())
    nimbus.submit(word_count(), b"new code", replace=True, wait_s=0.0)
    nimbus.blobs.delete(hashlib.sha256(b"code").hexdigest())
    write_backup(path, ["wc"], nimbus, True, lambda *version: lost.append(version))
    assert lost == [("wc", 1)]
    assert read_backup(path)[0][0].earlier == ()


def test_a_topology_whose_state_is_nowhere_starts_only_on_request(tmp_path):
    old, new, path, warnings = Nimbus(), Nimbus(), tmp_path / "backup", []
    old.submit(counting(str(tmp_path)))
    write_backup(path, ["wc"], old, False, pytest.fail)
    restorer, topology = Restorer(new, path, warnings.append), read_backup(path)[0][0]
    with pytest.raises(Refused, match="lacks the state of wc"):
        restorer.restore(topology)
    assert warnings == [f"wc cannot use a scheduled savepoint: there is none in {tmp_path}/wc"]
    restorer.restore(topology, start_over=True)
    assert new.call(GetTopology("wc")).status == "ACTIVE"


def test_health_shows_a_savepoint_that_is_overdue_or_has_failed():
    def finding():
        return "".join(one.text for one in nimbus.call(GetStatistics("wc")).health.findings if "savepoint" in one.kind)

    nimbus = Nimbus()
    with pytest.raises(InvalidTopology, match="absolute path"):
        nimbus.submit(counting("backups"))
    nimbus.submit(counting("/backups"))
    assert not finding()
    nimbus.now = 1300.0
    assert "overdue" in finding()
    nimbus.call(ScheduleReport("wc", WALL + 1200))
    assert not finding()
    nimbus.call(ScheduleReport("wc", WALL + 1200, "the disk is full"))
    assert "the disk is full" in finding()


def test_only_a_scheduled_savepoint_gives_way_to_an_order():
    nimbus = Nimbus()
    nimbus.submit(counting("/backups"))
    nimbus.call(scheduled := TakeSavepoint("wc", SCHEDULED + "1"))
    nimbus.call(Deactivate("wc"))
    with pytest.raises(SavepointOutdated):
        nimbus.call(scheduled)
    nimbus.call(TakeSavepoint("wc", SCHEDULED + "2"))
    nimbus.call(TakeSavepoint("wc", "of a user"))
    for request in (Deactivate("wc"), TakeSavepoint("wc", SCHEDULED + "2")):
        with pytest.raises(Refused, match="is being saved"):
            nimbus.call(request)


@pytest.mark.parametrize("scheme", ["", "file://"])
def test_a_folder_lists_only_its_savepoints(tmp_path, scheme):
    if scheme:
        pytest.importorskip("fsspec")
    folder, file = SavepointFolder(f"{scheme}{tmp_path}/new/", "wc"), tmp_path / "file"
    file.write_text("state")
    assert folder.times() == []
    folder.put(file, WALL + 0.1234567)
    folder.put(file, WALL)
    (tmp_path / "new" / "wc" / "by hand.savepoint").touch()
    folder.delete(folder.times()[0])
    assert [folder.get(at, tmp_path / "spare").read_text() for at in folder.times()] == ["state"]
    assert folder.times() == [pytest.approx(WALL + 0.1234567, abs=1e-5)]


def test_backups_and_savepoints_are_private(tmp_path):
    nimbus, backup = Nimbus(), tmp_path / "backup"
    nimbus.submit(word_count())
    (tmp_path / "backup.part").touch(0o666)
    write_backup(backup, ["wc"], nimbus, True, pytest.fail)
    for url in (f"{tmp_path}/plain", f"file://{tmp_path}/url"):
        SavepointFolder(url, "wc").put(backup, WALL)
    modes = [path.stat().st_mode & 0o777 for path in tmp_path.rglob("*") if path.is_file()]
    assert modes == [0o600] * 3


def test_the_statistics_have_the_age_of_the_last_savepoint():
    nimbus = Nimbus()
    nimbus.submit(counting("/backups"))
    nimbus.now = 100.0
    assert nimbus.call(GetStatistics("wc")).savepoint_age_s is None
    nimbus.call(ScheduleReport("wc", 0.0, "the disk is full"))
    assert nimbus.call(GetStatistics("wc")).savepoint_age_s == 100.0
    nimbus.call(ScheduleReport("wc", WALL + 70))
    assert nimbus.call(GetStatistics("wc")).savepoint_age_s == 30.0


def test_a_topology_that_nimbus_never_issued_has_not_ended():
    nimbus = Nimbus()
    nimbus.submit(word_count())
    known = {"old-1-5": (1, 1), "later-2-5": (1, 1)}
    reply = nimbus.call(msgspec.structs.replace(heartbeat(), known=known))
    assert (reply.ended, reply.unknown) == (("old-1-5",), ("later-2-5",))


def test_a_rollback_to_code_that_nimbus_has_lost_says_what_to_do():
    nimbus = Nimbus()
    nimbus.submit(word_count())
    nimbus.submit(word_count(), b"new code", replace=True, wait_s=0.0)
    nimbus.blobs.delete(hashlib.sha256(b"code").hexdigest())
    with pytest.raises(Refused, match="lost the code of version 1 of wc") as refusal:
        rollback_target(nimbus, "wc", 1, with_state=False)
    assert "submit --replace" in refusal.value.fix


def test_a_killed_topology_outlasts_its_leader_and_is_restored_as_killed(tmp_path):
    old, new, path = Nimbus(), Nimbus(), tmp_path / "backup"
    topology_id = old.submit(word_count())
    old.call(heartbeat("a", beat(topology_id, positions={5: b"\x07"})))
    old.call(Kill("wc", 0.0))
    old.core = NimbusCore(old.core._store, old.blobs, {}, 0.0)
    assert write_backup(path, ["wc"], old, True, pytest.fail) == {"wc": ""}
    (topology,), _ = read_backup(path)
    Restorer(new, path, pytest.fail).restore_killed(topology)
    assert new.call(GetVersions("wc")) == old.call(GetVersions("wc"))
    assert new.call(GetVersions("wc")).earlier[-1].positions == {5: b"\x07"}
    assert not new.call(ListTopologies()).topologies
