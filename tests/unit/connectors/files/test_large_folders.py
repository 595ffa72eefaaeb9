"""Sources with very many partitions: the work for each stays constant, and their positions are stored or reported."""

from collections import Counter
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest

from kit.reading import keeping, kept
from rainband import Bolt, LocalCluster, ReliableSpout, TopologyBuilder
from rainband.connectors.files.source import tracking
from rainband.errors import Refused, StoreError
from rainband.nimbus.checkpointing import position_records
from rainband.runtime.host.positions import MemoryPositions
from rainband.sources import FileSpout
from rainband.sources.partitions import ListingPace, Partitions
from rainband.sql import Query
from rainband.topology.position_log import PositionLog, resolve_position
from rainband.worker.checkpointing import pace
from rainband.worker.spouts import position_saver

pytestmark = pytest.mark.slow
SEEN = Counter()
FAILING = set()


class Note(Bolt):
    def execute(self, tup):
        if int(tup["line"]) in FAILING:
            raise ValueError("not yet")
        SEEN[int(tup["line"])] += 1


@pytest.fixture
def cluster():
    SEEN.clear()
    FAILING.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def add_files(folder, numbers):
    for number in numbers:
        (folder / f"{number}.txt").write_text(f"{number}\n")


def stateless(folder, blocking=False, tasks=1):
    spout = FileSpout(folder, follow=True, outputs=["line"])
    spout.blocking = blocking
    builder = TopologyBuilder("folder", config={"topology.spout.wait.ms": 100})
    builder.set_spout("files", spout, parallelism=tasks)
    builder.set_bolt("note", Note()).shuffle_grouping("files")
    return builder.create_topology()


def test_snapshots_keep_the_positions_of_their_moment():
    random = Random(1)
    log = PositionLog()
    pairs = []
    for step in range(500):
        log.set(str(random.randrange(40)), random.choice([step, step, None]))
        pairs.append((log.snapshot({"note": step}), {**log.current, "note": step}))
    assert all(resolve_position(snapshot) == expected for snapshot, expected in pairs)
    assert len({id(snapshot.base) for snapshot, _ in pairs}) < 50


def test_slow_listings_leave_time_for_reading_but_one_stall_delays_nothing():
    listings = ListingPace()
    assert listings.next_at(0, 10, interval_s=1) == 50
    assert listings.next_at(50, 50, interval_s=1) == 51
    assert listings.next_at(51, 151, interval_s=1) == 151


def test_finished_files_are_not_visited_for_each_read(cluster, tmp_path, monkeypatch):
    visits = []
    is_due = Partitions._is_due
    monkeypatch.setattr(Partitions, "_is_due", lambda *arguments: visits.append(1) or is_due(*arguments))
    add_files(tmp_path, range(200))
    cluster.submit(stateless(tmp_path))
    cluster.advance(0.5)
    assert list(SEEN) == list(range(200))
    assert len(visits) < 20 * 200


@pytest.mark.parametrize("blocking", [False, True])
def test_a_crash_resumes_at_the_oldest_unfinished_file(cluster, tmp_path, blocking):
    add_files(tmp_path, range(120))
    FAILING.add(110)
    running = cluster.submit(stateless(tmp_path, blocking))
    running.wait_until(lambda now: len(SEEN) == 119, timeout_s=20)
    cluster.advance(1)
    cluster.kill_worker()
    FAILING.clear()
    cluster.advance(4)
    assert [SEEN[number] for number in range(120)] == [1] * 111 + [2] * 9


def test_a_large_position_waits_for_its_turn_except_in_a_deploy(cluster, tmp_path, monkeypatch):
    writes = []
    monkeypatch.setattr(position_saver, "LARGE_BYTES", 10)
    monkeypatch.setattr(position_saver, "pause_after_save", lambda took_s: 100.0)
    monkeypatch.setattr(MemoryPositions, "put_many", lambda store, positions: writes.append(positions))
    cluster.submit(stateless(tmp_path))
    for number in range(5):
        add_files(tmp_path, [number])
        cluster.advance(1)
    assert len(writes) <= 2
    cluster.submit(stateless(tmp_path), replace=True)
    cluster.advance(3)
    assert sorted(SEEN.elements()) == list(range(5))


def test_large_positions_space_out_checkpoints_and_are_restored(cluster, tmp_path, monkeypatch):
    snapshots = []
    monkeypatch.setattr(pace, "pause_after_save", lambda took_s: snapshots.append(1) or 1.5)
    add_files(tmp_path, range(110))
    running = cluster.submit(keeping(FileSpout(tmp_path, follow=True), config={"topology.spout.wait.ms": 100}))
    for number in range(110, 115):
        add_files(tmp_path, [number])
        cluster.advance(0.5)
    assert len(snapshots) == 2
    cluster.kill_worker()
    cluster.advance(4)
    assert kept(running) == [(str(number),) for number in range(115)]


@pytest.mark.parametrize("place", ["host", "nimbus", "size"])
def test_an_unstored_position_degrades_health_until_a_retry_succeeds(cluster, tmp_path, monkeypatch, caplog, place):
    class FullStore:
        def write(self, *arguments):
            raise StoreError("the disk is full", "Free some space")

    def save_to_full_store(topologies, store, *arguments):
        position_records.save_positions(topologies, FullStore(), *arguments)

    running = cluster.submit(stateless(tmp_path))
    with monkeypatch.context() as patch:
        if place == "host":
            patch.setattr(MemoryPositions, "put_many", FullStore.write)
        elif place == "nimbus":
            patch.setattr("rainband.nimbus.core.save_positions", save_to_full_store)
        else:
            patch.setattr(position_records, "VALUE_BYTES_MAX", 10)
        add_files(tmp_path, [0])
        cluster.advance(6)
        (finding,) = running.statistics().health.findings
    assert (finding.kind, finding.verdict) == ("no_position", "degraded")
    assert finding.cure.startswith("Move files" if place == "size" else "Free some space")
    assert caplog.text.count("cannot store spout positions") == (place == "host")
    cluster.advance(6)
    assert not running.statistics().health.findings
    cluster.kill_worker()
    cluster.advance(4)
    assert SEEN == {0: 1}


def test_sql_sends_a_full_batch_of_files_in_order_without_waiting(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("rainband.sql.running.scan.spout.BATCH_FILES", 5)
    add_files(tmp_path, range(12))
    table = f"CREATE TABLE a (line TEXT) WITH (connector = 'file', path = '{tmp_path}', follow = true, batch_s = 3600)"
    cluster.submit(Query(f"{table}; FROM a").topology(show=Note()))
    cluster.advance(2)
    assert list(SEEN.elements()) == list(range(10))


def test_deploys_keep_positions_within_what_nimbus_stores(cluster, tmp_path, monkeypatch):
    add_files(tmp_path, range(20))
    running = cluster.submit(stateless(tmp_path))
    cluster.advance(2)
    size = sum(map(len, running.statistics().workers[0].positions.values()))
    monkeypatch.setattr("rainband.nimbus.deploys.handover.VALUE_BYTES_MAX", size * 3)
    with pytest.raises(Refused, match="fewer spout tasks"):
        cluster.submit(stateless(tmp_path, tasks=4), replace=True)
    with pytest.raises(Refused, match="fewer spout tasks"):
        running.rebalance(parallelism={"files": 4})
    cluster.advance(1)
    assert sorted(SEEN.elements()) == list(range(20))


class Padded(ReliableSpout):
    outputs = ("line",)

    def __init__(self, mib):
        self.mib = mib

    def next_tuple(self):
        pass

    def position(self):
        return bytes(self.mib << 20)

    def seek(self, position):
        SEEN[len(position) >> 20] += 1


@pytest.mark.parametrize(("mib", "versions", "oldest"), [(3, 3, 1), (3, 5, 3), (7, 3, 2)])
def test_old_positions_are_dropped_only_if_they_would_block_a_deploy(cluster, mib, versions, oldest):
    builder = TopologyBuilder("padded", config={"topology.spout.wait.ms": 100})
    builder.set_spout("rows", Padded(mib))
    builder.set_bolt("note", Note()).shuffle_grouping("rows")
    for _ in range(versions):
        running = cluster.submit(builder.create_topology(), replace=True)
        cluster.advance(1)
    running.rebalance(parallelism={"note": 2})
    if oldest > 1:
        with pytest.raises(Refused, match="too large to keep"):
            running.rollback(to=oldest - 1, with_state=True)
    SEEN.clear()
    running.rollback(to=oldest, with_state=True)
    cluster.advance(1)
    assert SEEN == {mib: 1}


@pytest.mark.parametrize("has_state", [False, True])
def test_deleted_files_are_forgotten_and_their_names_can_return(cluster, tmp_path, monkeypatch, has_state):
    tracker = tracking.Tracker(lambda entry: Path(entry.path).read_bytes(), rotated=True)
    monkeypatch.setattr("rainband.connectors.files.source.source.Tracker", lambda *arguments: tracker)
    monkeypatch.setattr(tracking, "ENDED_KEPT", 1)
    stateful = keeping(FileSpout(tmp_path, follow=True), config={"topology.spout.wait.ms": 100})
    running = cluster.submit(stateful if has_state else stateless(tmp_path))
    for number in range(0, 24, 2):
        add_files(tmp_path, [number])
        (tmp_path / "inbox.txt").write_text(f"{number + 1}\n")
        cluster.advance(0.7)
        for path in tmp_path.iterdir():
            path.unlink()
    rows = [int(line) for (line,) in kept(running)] if has_state else SEEN.elements()
    assert sorted(rows) == list(range(24))
    assert len(tracker.since) <= len(tracker.used) <= 6


def test_other_workers_keep_the_interval_that_a_large_position_needs(cluster, tmp_path, monkeypatch):
    saves = []
    note_snapshot = pace.WorkerPace.note_snapshot

    def save_slowly(worker_pace, snapshot):
        if snapshot.positions:
            saves.append(snapshot.now)
            snapshot.large_positions_s = 0.1 if snapshot.now < 5 else 0.0
        note_snapshot(worker_pace, snapshot)

    monkeypatch.setattr(pace.WorkerPace, "note_snapshot", save_slowly)
    config = {"topology.spout.wait.ms": 100, "topology.workers": 2}
    running = cluster.submit(keeping(FileSpout(tmp_path, follow=True, outputs=["line"]), config=config))
    for number in range(20):
        add_files(tmp_path, [number])
        cluster.advance(0.5)
    assert len({task.port for task in running.statistics().tasks}) == 2
    gaps = {earlier: later - earlier for earlier, later in pairwise(saves)}
    assert min(gap for at, gap in gaps.items() if at < 5) > 1.4
    assert max(gap for at, gap in gaps.items() if at >= 5) < 1.4
