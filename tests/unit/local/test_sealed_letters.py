"""Overflowed letters are files of the checkpoint, so each routine operation leaves every letter there once."""

import pytest

from kit.careless import Feed, Rows
from kit.chaos import PROJECT, imported
from rainband import LocalCluster, Refused, State, StatefulBolt, TopologyBuilder, read_state
from rainband.topology.streams import DEAD_LETTERS
from rainband.worker.checkpointing.restore.edited_keys import RowKeys
from rainband.worker.letters.kept import decode_letter, kept_form
from rainband.worker.letters.letter import Letter
from rainband.worker.letters.overflow import OverflowFiles

ON_DISK = {"topology.state.memory.mb": 16}


class Index(StatefulBolt):
    count = State(0)

    def prepare(self, context):
        self.context = context

    def execute(self, tup):
        if tup["id"] != 0:  # so one key has nothing but a letter
            self.count += 1
        self.context.dead_letter(tup.values, "unreadable", fields=tup.fields)


def build(bolt="index", tasks=2, config=None):
    config = {"topology.dead.letters.max.bytes": 1000, "topology.workers": 2, **(config or {})}
    builder = TopologyBuilder("job", config=config)
    builder.set_spout("rows", Rows([[n, "ann", f"v{n}", float(n)] for n in range(60)], ends=False))
    builder.set_bolt(bolt, Index(), tasks).fields_grouping("rows", ["id"])
    return builder.create_topology()


def start(cluster, config=None):
    Feed.reset(40)
    running = cluster.submit(build(config=config))
    cluster.advance(4)
    assert running.dead_letters().evicted > 20
    return running


def list_ids(running):
    stored = running.dead_letters()
    assert stored.kept == len(stored.letters)
    return sorted(letter.values["id"] for letter in stored.letters)


def list_workers(cluster, running):
    topology_id = running.summary().topology_id
    return cluster.do(lambda engine: [worker for _, worker in engine.workers(topology_id)])


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["in memory", "on disk"])
def test_letters_follow_the_state(cluster, tmp_path, config):
    running = start(cluster, config)
    cluster.submit(build("renamed", 3, config), replace=True, rename_state={"index": "renamed"})
    Feed.available = 60
    cluster.advance(4)
    running.delete_state("renamed", 0)
    assert list_ids(running) == list(range(1, 60))
    running.rollback(1, with_state=True)
    cluster.advance(4)
    assert list_ids(running) == list(range(60))
    running.savepoint(tmp_path / "job.savepoint")
    audited = [entry.key for entry in read_state(tmp_path / "job.savepoint", "index") if entry.kind == "dead letter"]
    assert sorted(audited) == [(n,) for n in range(60)]
    with LocalCluster(virtual_clock=True) as other:
        moved = other.submit(build(tasks=1, config=config), start_from=tmp_path / "job.savepoint")
        other.advance(2)
        assert list_ids(moved) == list(range(60))


@pytest.mark.parametrize("has_copy", [True, False])
@pytest.mark.parametrize("noticed_by", ["a listing", "a deploy", "the worker"])
def test_a_damaged_file_is_replaced_by_its_copy_or_reported(cluster, noticed_by, has_copy):
    Feed.reset(40)
    running = cluster.submit(build())
    cluster.advance(4)
    sealed = next(worker.wiring.sealed for worker in list_workers(cluster, running) if worker.wiring.sealed.files)
    file = sealed.files[0]
    (name,), lost = file.pieces, 0 if has_copy else file.entry.letters
    stored = list_workers(cluster, running)[0].surroundings.state_files
    copy = stored.read(name)
    if has_copy:
        sealed._read_copy = {name: copy}.get
    if noticed_by == "the worker":
        stored.keep_only(name, frozenset(other for other in stored.list_files().result().names if other != name))
        cluster.advance(25)
    else:
        stored.write(name, copy.replace(b"ann", b"bob"))
    if noticed_by == "a listing":
        assert len(list_ids(running)) == 40 - lost
        cluster.advance(2)
    if noticed_by != "a deploy":
        outcome = "written again from its copy" if has_copy else f"its {lost} overflowed dead letter(s) are lost"
        assert any(outcome in error.error for error in running.errors())
    cluster.submit(build(), replace=True)
    assert len(list_ids(running)) == 40 - lost


def write_host_file(cluster, running):
    """Write the letters 100 to 104 as 0.18.0 would have, and one that is still in its store."""
    worker, *_ = workers = list_workers(cluster, running)
    stores = [task.letters.kept[DEAD_LETTERS] for one in workers for task in one.wiring.tasks.values()]
    letters = [decode_letter(next(data for store in stores for data in store.values()))]
    for n in range(100, 105):
        letter = Letter("rows", "default", ("id",), (n,), "old")
        letters.append(kept_form(letter, f"00000000001-1-2-{n:08x}", 0.0, "index", 0.0))
    OverflowFiles(worker.wiring.overflow.folder).add(DEAD_LETTERS, letters, worker.plan)
    return worker.wiring.overflow.folder


@pytest.mark.parametrize("config", [{}, pytest.param(ON_DISK, marks=pytest.mark.slow)], ids=["in memory", "on disk"])
def test_the_files_of_a_host_join_at_a_deploy_and_survive_its_rollback(cluster, config):
    running = start(cluster, config)
    folder = write_host_file(cluster, running)
    cluster.submit(build(config=config), replace=True)
    cluster.advance(2)
    assert (list_ids(running), list(folder.iterdir())) == ([*range(40), *range(100, 105)], [])
    running.rollback(with_state=True)
    cluster.advance(2)
    assert list_ids(running) == [*range(40), *range(100, 105)]


def test_a_return_to_a_stateless_version_is_refused_if_it_would_lose_its_letters(cluster):
    with imported(PROJECT, "accounts") as module:
        running = cluster.submit(module.stateless_topology("job"))
        cluster.advance(4)
        Feed.reset(0)
        cluster.submit(build(), replace=True, drop_state=["rows"])
        cluster.advance(4)
        with pytest.raises(Refused, match="5 of its overflowed dead letters"):
            running.rollback(with_state=True)
        assert not running._can_go_back()
        assert len(running.dead_letters().letters) == 5
        assert running.rollback(with_state=True, force=True).number == 1


def test_a_crash_before_the_files_of_a_host_are_deleted_repeats_no_letter(cluster, monkeypatch):
    running = start(cluster)
    folder = write_host_file(cluster, running)
    with monkeypatch.context() as patch:
        patch.setattr(OverflowFiles, "delete_retired", lambda files: None)
        running.delete_state("index", 100, missing_ok=True)
        cluster.advance(2)
    cluster.kill_worker("index")
    cluster.advance(8)
    assert (list_ids(running), list(folder.iterdir())) == ([*range(40), *range(101, 105)], [])


@pytest.mark.slow
def test_a_later_run_has_the_letters_and_survives_a_missing_file(tmp_path):
    Feed.reset(40)
    with LocalCluster(state=tmp_path) as cluster:
        running = cluster.submit(build())
        running.wait_until(lambda now: now.dead_letters == 40 and now.evicted > 20, 30)
        running.savepoint(tmp_path / "flushed.savepoint")
    min(tmp_path.glob("job/run-*/*letters*")).unlink()
    with LocalCluster(state=tmp_path) as cluster:
        running = cluster.submit(build())
        running.wait_until(lambda now: now.errors, 30)
        lost = 40 - len(list_ids(running))
        assert any(f"its {lost} overflowed dead letter(s) are lost" in error.error for error in running.errors())
        assert running.state("index", 39) == {"count": 1}


def test_a_late_row_belongs_to_the_key_in_its_fields():
    plan = build().plan
    late = Letter("rows", "default", ("id",), (7,), "late", late_by_s=1.0, key=3)
    assert RowKeys(plan, plan.components["index"]).find_in_letter(late) == 7
