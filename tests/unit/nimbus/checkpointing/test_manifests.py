"""Manifests at `topology.state.url` and what a restore makes of them, with the core of Nimbus and a real folder."""

import hashlib
import shutil
import zipfile
from pathlib import Path

import msgspec
import pytest

from kit.clusters import WALL, beat, heartbeat
from rainband import State, StatefulBolt, TopologyBuilder
from rainband.client.backups.archive import TOPOLOGIES, Restorer, read_backup, with_lineage, write_backup
from rainband.client.backups.stored_states import STATE_URL, topology_at
from rainband.client.blobs import upload
from rainband.client.savepoints import RECORD
from rainband.errors import Refused
from rainband.messaging.rpc.calls import error_of
from rainband.nimbus.checkpointing.manifest_writer import ManifestWriter, has_gone_on
from rainband.nimbus.checkpointing.manifests import CHECK_S, WRITE_S, WriteResult
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.backups import GetBackup
from rainband.records.checkpoints import FORMAT, Checkpoint, CheckpointPart, PassPart
from rainband.records.requests import Activate, Failure, GetErrors, GetStatistics, GetTopology, Submit
from rainband.runtime.checkpoints.pieces import LAST, framed
from rainband.runtime.checkpoints.run_folder import RunFolder
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.sinks import FileSink
from rainband.sources import IterableSpout
from rainband.topology.plan import Plan

pytest.importorskip("fsspec")
CODE = hashlib.sha256(b"code").hexdigest()


class Count(StatefulBolt):
    times = State(0)

    def execute(self, tup):
        self.times += 1


class Cluster:
    """One Nimbus, and a stand-in for its one worker. Its clock is `days` after that of the first cluster."""

    def __init__(self, folder, days=0):
        self.folder, self.url, self.warnings = folder, str(folder / "state"), []
        self.store, self.blobs, self.now = MemoryStore(), MemoryBlobs(), days * 86400.0
        self.lead()

    def lead(self):
        self.core = NimbusCore(self.store, self.blobs, {}, self.now, writes_manifests=True)
        self.call(heartbeat())

    def call(self, request):
        self.now += 0.01
        answer = self.core.handle(request, self.now, WALL + self.now)
        if isinstance(answer, Failure):
            raise error_of(answer)
        return answer

    def submit(self):
        config = {"topology.state.url": self.url, "topology.savepoint.url": str(self.folder / "savepoints")}
        builder = TopologyBuilder("wc", config=config)
        builder.set_spout("words", IterableSpout(["rain"], outputs=["word"]))
        builder.set_bolt("count", Count()).fields_grouping("words", ["word"])
        builder.set_bolt("store", FileSink(self.folder / "out")).shuffle_grouping("words")
        upload(self, CODE, b"code", None)
        self.call(Submit("wc", msgspec.structs.replace(builder.create_topology().plan, bundle=CODE).encode()))
        return self

    @property
    def assignment(self):
        return self.call(GetTopology("wc")).assignment

    @property
    def run(self):
        return Path(Plan.decode(self.call(GetTopology("wc")).plan).config[STATE_URL], self.assignment.topology_id)

    def report(self, **fields):
        """Returns the answer to a heartbeat of a supervisor that has the assignment."""
        assignment = self.assignment
        known = {assignment.topology_id: (assignment.epoch, assignment.version)}
        return self.call(heartbeat("a", beat(assignment.topology_id, **fields), known=known))

    def confirmed(self):
        return self.report().checkpoints.get(self.assignment.topology_id)

    def checkpoint(self, number, stores_manifest=True):
        self.run.mkdir(parents=True, exist_ok=True)
        (file := self.run / f"a-6700-0-{number}").write_bytes(framed(b"state %d" % number) + LAST)
        tasks = tuple(self.assignment.placements_by_task())
        self.report(part=CheckpointPart(number, self.assignment.generation, tasks, (str(file),), format=FORMAT))
        if stores_manifest:
            self.finish(self.core.checkpoints.manifests.due(self.now))
        return self

    def pass_part(self, number):
        part = CheckpointPart(number, 0, (), (), format=FORMAT, pace_s=0.1)
        self.call(PassPart("a", 1, self.assignment.topology_id, self.assignment.slots()[0].port, part))

    def pushed(self):
        """The checkpoints that were confirmed without a heartbeat."""
        return [push.checkpoint.number for _, push in self.core.checkpoints.confirmations]

    def finish(self, writes):
        writer = ManifestWriter(self.blobs, lambda: None)
        for write in writes:
            writer._run(write)
        for result in writer.take_finished():
            self.core.checkpoints.manifest_written(result, self.now)

    def check_folder(self):
        """Returns the topology's errors."""
        self.now += CHECK_S
        manifests, writer = self.core.checkpoints.manifests, ManifestWriter(self.blobs, lambda: None)
        assert manifests.due(self.now) == []
        writer._check(*manifests.checks_due(self.now))
        manifests.checked(*writer.take_checked()[0], self.now, WALL + self.now)
        self.finish(manifests.due(self.now))
        return [record.error for record in self.call(GetErrors("wc")).errors]

    def store_mark(self):
        (self.run / f"{self.assignment.gap_mark}.task1").touch()

    def findings(self, kind="no_manifest"):
        return [one.text for one in self.call(GetStatistics("wc")).health.findings if one.kind == kind]

    def store_savepoint(self, number, **changes):
        found = self.call(GetBackup("wc"))
        savepoint = Checkpoint(number, 0, (), found.at, found.plan)
        found = msgspec.structs.replace(found, savepoint=savepoint, lacks_state=False, **changes)
        with zipfile.ZipFile(file := self.folder / "spare", "w") as archive:
            archive.writestr(CODE, b"code")
            archive.writestr(RECORD, msgspec.msgpack.encode(savepoint))
            archive.writestr(TOPOLOGIES, msgspec.msgpack.encode([found]))
        folder = SavepointFolder(str(self.folder / "savepoints"), "wc", found.lineage.id if found.lineage else "")
        folder.put(file, found.at)

    def restore(self, backup=None, lineage="", url=None, move_to=None, revives=True, is_named=False, **options):
        """Returns where the state is from, its number, and whether the topology has gone back."""
        url, moves = str(url or self.url), {STATE_URL: str(move_to)} if move_to else {}
        topology = with_lineage(read_backup(backup)[0][0], lineage) if backup else topology_at(url, "wc", lineage)
        restorer = Restorer(self, backup, self.warnings.append, True, "", url, moves, revives, is_named)
        found = restorer.restore(topology, **options)
        start = self.assignment.checkpoint
        return found.source, start.number, start.goes_back


@pytest.fixture
def old(tmp_path):
    return Cluster(tmp_path).submit()


@pytest.fixture
def new(tmp_path):
    return Cluster(tmp_path, days=2)


@pytest.fixture
def backup(old, tmp_path):
    write_backup(tmp_path / "backup", ["wc"], old, False, pytest.fail)
    return tmp_path / "backup"


@pytest.fixture
def copy(old, tmp_path):
    """Of the state folder, at checkpoint 1."""
    return shutil.copytree(old.checkpoint(1).url, tmp_path / "copy")


def files_in(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_nothing_follows_from_a_checkpoint_before_its_manifest_is_durable(old):
    old.checkpoint(1, stores_manifest=False)
    writes = old.core.checkpoints.manifests.due(old.now)
    old.checkpoint(2, stores_manifest=False)
    assert (old.confirmed(), old.call(GetStatistics("wc")).checkpoints.last.number) == (None, 1)
    topology_id = old.assignment.topology_id
    restart = heartbeat("a", beat(topology_id, ended_generation=0), known={topology_id: (0, 0)})
    assert old.call(restart).assignments == ()
    old.finish(writes)
    answer = old.call(restart)
    assert (answer.assignments[0].checkpoint.number, answer.checkpoints) == (1, {topology_id: 1})


def test_a_fast_checkpoint_is_confirmed_when_its_manifest_is_durable(old):
    old.checkpoint(1).pass_part(2)
    writes = old.core.checkpoints.manifests.due(old.now)
    assert (old.pushed(), old.confirmed()) == ([], None)
    old.finish(writes)
    assert old.pushed() == [2]


def test_in_a_gap_only_heartbeats_confirm_because_they_bring_its_mark(old):
    old.checkpoint(1).pass_part(2)
    late = old.core.checkpoints.manifests.due(old.now)
    old.now += WRITE_S
    old.core.checkpoints.manifests.due(old.now)
    old.pass_part(3)
    assert (old.pushed(), old.confirmed(), old.report().paces) == ([], 3, {})
    old.finish(late)
    assert old.pushed() == []
    old.finish(old.core.checkpoints.manifests.due(old.now))
    assert old.pushed() == [3]


def test_a_checkpoint_adds_one_write_and_each_epoch_has_its_own_manifest(old, new):
    old.checkpoint(1)
    before = files_in(old.run)
    old.checkpoint(2, stores_manifest=False)
    stale = old.core.checkpoints.manifests.due(old.now)
    assert [write.plan for write in stale] == [None]
    old.lead()
    assert old.confirmed() is None
    old.finish(old.core.checkpoints.manifests.due(old.now))
    old.checkpoint(3)
    old.finish(stale)
    added = sorted(path.name.partition("-")[0] for path in files_in(old.run).keys() - before.keys())
    assert added == ["a", "a", "manifest"]
    assert {path.stat().st_mode & 0o777 for path in before if not path.name.startswith("a-")} == {0o600}
    assert (new.restore(), new.warnings) == (("checkpoint", 3, False), [])


def test_checkpoints_go_on_without_manifests_and_a_late_one_is_not_taken_for_the_newest(old, new):
    old.checkpoint(1, stores_manifest=False)
    late = old.core.checkpoints.manifests.due(old.now)
    old.now += WRITE_S
    assert old.core.checkpoints.manifests.due(old.now) == []
    old.store_mark()
    assert (old.confirmed(), old.checkpoint(2).confirmed()) == (1, 2)
    assert "has not responded" in old.findings()[0]
    old.finish(late)
    assert new.restore() == ("checkpoint", 1, True)
    assert "is outdated" in "".join(new.warnings)

    assert (old.findings(), old.confirmed()) == ([], None)
    old.finish(old.core.checkpoints.manifests.due(old.now))
    assert Cluster(old.folder, days=3).restore() == ("checkpoint", 2, False)


def test_a_folder_that_nimbus_does_not_share_with_the_workers_gets_no_manifest(old):
    run = old.checkpoint(1, stores_manifest=False).run
    run.rename(old.folder / "elsewhere")
    old.finish(old.core.checkpoints.manifests.due(old.now))
    old.core.checkpoints.manifests.due(old.now)
    assert "cannot see the workers' files" in old.findings()[0]
    assert (old.confirmed(), run.exists()) == (1, False)


@pytest.mark.parametrize(
    ("damaged", "expected"),
    [
        ("nothing", ("checkpoint", 2, False)),
        ("a-6700-0-2", ("checkpoint", 1, True)),
        ("a-*", ("savepoint", 0, True)),
        ("manifest-*", ("savepoint", 0, True)),
        ("plan-*", ("savepoint", 0, True)),
        ("code-*", ("savepoint", 0, True)),
    ],
)
def test_a_restore_takes_the_newest_state_that_verifies(old, new, backup, damaged, expected):
    old.store_savepoint(0)
    old.checkpoint(1).checkpoint(2)
    for path in old.run.glob(damaged):
        path.write_bytes(path.read_bytes()[:-2])
    assert new.restore(backup) == expected
    assert bool(new.warnings) == (damaged != "nothing")


def test_a_savepoint_that_is_newer_than_every_manifest_is_preferred(old, new, backup):
    old.checkpoint(1).store_savepoint(9)
    assert new.restore(backup) == ("savepoint", 9, True)


def test_a_namesake_is_named_but_restored_only_on_request(old, new, backup):
    old.checkpoint(5)
    namesake = Cluster(old.folder, days=1).submit().checkpoint(1)
    namesake.store_savepoint(1)
    lineage = namesake.call(GetBackup("wc")).lineage.id
    with pytest.raises(Refused, match=lineage):
        new.restore()
    assert new.restore(backup) == ("checkpoint", 5, True)  # the namesake may have written to the same tables
    assert f"--lineage {lineage}" in "".join(new.warnings)
    assert Cluster(old.folder, days=3).restore(backup, lineage)[1] == 1


def test_a_restored_copy_touches_nothing_until_it_is_activated(old, new):
    old.checkpoint(1).store_savepoint(0, at=WALL)
    before = files_in(old.folder)
    new.restore(active=False)
    assert (new.core.scheduled_plans(), new.core.checkpoints.manifests.due(new.now), new.assignment.gap_mark) == (
        [],
        [],
        "",
    )
    assert files_in(old.folder) == before
    new.call(Activate("wc"))
    assert new.core.scheduled_plans()[0][1] == old.core.scheduled_plans()[0][1]


@pytest.mark.parametrize("goes_on", [False, True])
def test_a_copy_has_gone_back_if_the_original_went_on_before_its_activation(old, new, goes_on):
    old.checkpoint(1)
    new.restore(active=False)
    if goes_on:
        old.checkpoint(2)
    new.call(Activate("wc"))
    assert len(new.checkpoint(2).findings("suspect_table")) == goes_on
    new.call(Activate("wc", accept_tables=True))
    new.lead()
    new.finish(new.core.checkpoints.manifests.due(new.now))
    assert (new.confirmed(), new.findings("suspect_table")) == (2, [])


def test_the_folder_of_a_restored_run_stays_outdated_when_its_successor_is_gone(old, new):
    old.checkpoint(1)
    new.restore()
    new.checkpoint(2)
    assert Cluster(old.folder, days=3).restore() == ("checkpoint", 2, False)
    new.run.rename(old.folder / "deleted")
    assert Cluster(old.folder, days=4).restore() == ("checkpoint", 1, True)


@pytest.mark.parametrize(
    ("changes", "is_own"),
    [({}, True), ({"topology_id": "wc-2-9", "version": 2}, True), ({"topology_id": "wc-1-9"}, False)],
)
def test_a_savepoint_without_a_lineage_must_continue_the_backup(old, new, backup, changes, is_own):
    old.store_savepoint(7, lineage=None, **changes)
    topology = msgspec.structs.replace(read_backup(backup)[0][0], lineage=None)
    restorer = Restorer(new, backup, new.warnings.append)
    if is_own:
        assert restorer.restore(topology).savepoint.number == 7
    else:
        with pytest.raises(Refused):
            restorer.restore(topology)
        assert "restore that file itself" in new.warnings[-1]


@pytest.mark.parametrize("moves", [False, True])
@pytest.mark.parametrize("has_backup", [False, True])
def test_a_second_restore_from_a_copy_finds_what_the_first_has_written(old, new, copy, backup, moves, has_backup):
    shutil.rmtree(old.url)
    backup = backup if has_backup else None
    assert new.restore(backup, url=copy, move_to=copy if moves else None) == ("checkpoint", 1, True)
    written_to = copy if moves else Path(old.url)
    assert "may be outdated" in "".join(new.warnings)
    assert f"writes its checkpoints to {written_to}" in "".join(new.warnings)
    assert len(new.findings("suspect_table")) == 1
    assert new.checkpoint(2).run.parent == written_to
    third = Cluster(old.folder, days=3)
    assert third.restore(backup, url=copy, revives=False) == ("checkpoint", 2, False)
    assert "outdated" not in "".join(third.warnings)


def test_the_original_is_preferred_to_an_older_copy(old, new, copy):
    old.checkpoint(2)
    assert new.restore(url=copy, move_to=copy) == ("checkpoint", 2, False)


def test_a_gap_at_the_original_outdates_the_copy(old, new, copy):
    old.checkpoint(2, stores_manifest=False).core.checkpoints.manifests.due(old.now)
    old.core.checkpoints.manifests.due(old.now + WRITE_S)
    old.store_mark()
    assert new.restore(url=copy) == ("checkpoint", 1, True)


@pytest.mark.parametrize(("damaged", "goes_back"), [("a-*", False), ("manifest-*", True)])
def test_a_copy_stands_in_for_damaged_files_but_cannot_prove_that_it_is_the_last(old, new, copy, damaged, goes_back):
    next(old.run.glob(damaged)).write_bytes(b"?")
    assert new.restore(url=copy) == ("checkpoint", 1, goes_back)


def test_another_spelling_of_the_url_is_no_copy(old, new):
    old.checkpoint(1)
    assert (new.restore(url=f"file://{old.url}/"), new.warnings) == (("checkpoint", 1, False), [])


def test_a_move_is_followed_from_the_former_url_and_can_be_repeated(old, new, tmp_path):
    old.checkpoint(1)
    assert new.restore(move_to=tmp_path / "moved") == ("checkpoint", 1, False)
    new.checkpoint(2)
    assert Cluster(tmp_path, days=3).restore(revives=False) == ("checkpoint", 2, False)
    assert Cluster(tmp_path, days=4).restore(move_to=tmp_path / "moved", revives=False) == ("checkpoint", 2, False)


@pytest.mark.parametrize("goes_on", [False, True])
def test_a_moved_copy_on_hold_asks_the_former_url_whether_the_original_went_on(old, new, copy, goes_on):
    new.restore(url=copy, move_to=copy, active=False)
    if goes_on:
        old.checkpoint(2)
    new.call(Activate("wc"))
    assert len(new.checkpoint(2).findings("suspect_table")) == goes_on


def test_a_topology_that_was_killed_after_a_restore_does_not_return_unasked(old, new):
    old.checkpoint(1)
    new.restore(revives=False)
    shutil.rmtree(new.checkpoint(2).run)
    with pytest.raises(Refused, match="a later run of it was killed"):
        Cluster(old.folder, days=3).restore(revives=False)


def test_a_backup_follows_two_moves_and_goes_back_only_when_asked(old, new, backup, tmp_path):
    old.checkpoint(1)
    newer, last = Cluster(tmp_path, days=3), Cluster(tmp_path, days=5)
    for number, cluster in enumerate([new, newer], 2):
        cluster.restore(backup, move_to=tmp_path / f"moved-{number}")
        cluster.checkpoint(number)
    assert Cluster(tmp_path, days=4).restore(backup) == ("checkpoint", 3, False)
    shutil.rmtree(tmp_path / "moved-3")
    with pytest.raises(Refused, match=r"moved it to .*moved-3, where"):
        last.restore(backup)
    assert last.restore(backup, is_named=True) == ("checkpoint", 2, True)


def test_the_password_of_a_move_is_not_recorded_and_must_be_given_again(old, new, backup, tmp_path):
    url = f"memory://ann:hunter2@{tmp_path.name}/state"
    old.checkpoint(1)
    new.restore(backup, move_to=url)
    RunFolder(url, new.assignment.topology_id).write("a-6700-0-2", b"")
    new.pass_part(2)
    new.finish(new.core.checkpoints.manifests.due(new.now))
    assert not any(b"hunter2" in data for data in files_in(old.run).values())
    with pytest.raises(Refused, match="pass its full URL as --state-url"):
        Cluster(tmp_path, days=3).restore(backup)
    assert Cluster(tmp_path, days=3).restore(backup, url=url) == ("checkpoint", 2, False)


@pytest.mark.parametrize("kind", ["code", "plan", "manifest"])
def test_what_a_restore_needs_is_written_again_while_the_topology_is_idle(old, new, kind):
    assert old.checkpoint(1).check_folder() == []
    next(old.run.glob(f"{kind}-*")).unlink()
    (error,) = old.check_folder()
    assert f"{old.run}: {kind}. Nimbus writes them again" in error
    assert new.restore() == ("checkpoint", 1, False)


def test_nimbus_does_not_create_a_folder_that_may_be_unmounted(old):
    shutil.rmtree(old.checkpoint(1).url)
    assert old.check_folder() == []
    assert not Path(old.url).exists()


def test_the_manifest_of_a_former_leader_confirms_nothing(old):
    stale = old.checkpoint(1, stores_manifest=False).core.checkpoints.manifests.due(old.now)
    old.lead()
    old.core.checkpoints.manifests.due(old.now)
    old.finish(stale)
    assert old.confirmed() is None


def test_failed_manifests_back_off_and_each_outage_is_one_gap(old):
    manifests = old.core.checkpoints.manifests
    for gap in 1, 2:
        old.checkpoint(gap, stores_manifest=False)
        start = 100 * gap
        tries = []
        for second in range(7):
            for write in manifests.due(start + second):
                tries.append(second)
                manifests.finished(WriteResult(write.manifest, "down"), start + second)
        assert (tries, old.assignment.gap_mark[-2:]) == ([0, 1, 3], f"-{gap}")
        for _ in range(2):  # the first ends the gap, and the second records that
            old.finish(manifests.due(start + 7))
        assert old.confirmed() == gap


def test_a_pending_manifest_does_not_withhold_a_start_from_an_earlier_checkpoint(old):
    old.checkpoint(1).report(ended_generation=0)
    old.checkpoint(2, stores_manifest=False)
    (assignment,) = old.call(heartbeat(known={old.assignment.topology_id: (0, 0)})).assignments
    assert (assignment.checkpoint.number, old.confirmed()) == (1, None)


@pytest.mark.parametrize("doubt", ["gap", "damaged", "deleted"])
def test_a_run_may_have_gone_on_unless_its_manifest_proves_otherwise(old, doubt):
    (manifest,) = old.checkpoint(1).run.glob("manifest-*")
    assert not has_gone_on(old.url, old.run.name, 1)
    if doubt == "gap":
        old.checkpoint(2, stores_manifest=False).core.checkpoints.manifests.due(old.now)
        old.core.checkpoints.manifests.due(old.now + WRITE_S)
        old.store_mark()
    elif doubt == "damaged":
        manifest.write_bytes(b"?")
    else:
        manifest.unlink()
    assert has_gone_on(old.url, old.run.name, 1)
