"""State on disk gives the same results as state in memory, whatever is evicted, killed or deployed."""

import sqlite3
from collections import namedtuple
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from itertools import product
from random import Random

import pytest

from kit.pieces import tiny_pieces
from rainband import (
    JoinBolt,
    ListState,
    LocalCluster,
    MapState,
    ReliableSpout,
    Sessions,
    Sink,
    State,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    WindowedBolt,
)
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable
from rainband.state.disk.stored import stored_key

ON_DISK = {"topology.state.memory.mb": 1}
written = {}


@dataclass(frozen=True)
class Cell:
    x: object


def test_stored_keys_are_equal_exactly_if_the_keys_are():
    noon = datetime(2024, 1, 1, 12, tzinfo=UTC)
    flat = [0, -0.0, 1, True, 1.0, Decimal("1.00"), 1 + 0j, 0.5, Fraction(1, 2), Decimal("0.1"), 0.1, 2**61 - 1, 2**80]
    flat += [2.0**80, float("inf"), "1", "#0x1", "\ud83d", "a','b", b"1", None, "", (), ("a", "b"), noon, noon.date()]
    flat += [noon.astimezone(timezone(timedelta(hours=1))), namedtuple("Pair", "x y")("a", "b")]
    keys = [made for key in flat for made in (key, (key,), frozenset([key]), Cell(key))]
    for (one, stored), (other, other_stored) in product([(key, stored_key(key)) for key in keys], repeat=2):
        assert (stored == other_stored) == (one == other), (one, other)


class Events(ReliableSpout):
    outputs = ("key", "at")
    event_time = "at"
    idle_s = 1e6

    def __init__(self, rows, keys, ends):
        self.rows, self.keys, self.ends, self.next = rows, keys, ends, 0

    def next_tuple(self):
        for at in range(self.next, min(self.rows, self.next + 10)):
            key = Random(at).randrange(self.keys)
            self.emit([(key, 1.0) if key % 3 else key, at], message_id=at)
            self.next += 1
        if self.ends and self.next == self.rows:
            self.finish()

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Everything(StatefulBolt):
    outputs = ("result",)
    lateness_s, in_order = 0, True
    count = State(0)
    recent = State(0, ttl_s=40)
    last = ListState(3)
    by_digit = MapState(ttl_s=50)

    def execute(self, tup):
        self.count += 1
        self.recent += 1
        self.last.append(tup["at"])
        self.by_digit[tup["at"] % 10] = tup["at"]
        self.set_timer(tup.time // 25 * 25 + 75)
        self.emit([repr((self.key, self.count, self.recent, list(self.last), sorted(self.by_digit.items())))])

    def on_timer(self, at, name):
        self.emit([repr((self.key, at, list(self.last)))])
        del self.last


class Visits(WindowedBolt):
    outputs = ("result",)
    window, lateness_s = Sessions(gap_s=80), 0

    def execute_window(self, window):
        self.emit([repr((self.key, [tup["at"] for tup in window.tuples]))])


class Totals(WindowedBolt):
    outputs = ("result",)
    window, lateness_s = Tumbling(400), 0
    total = State(0)

    def execute(self, tup):
        self.total += tup["at"]

    def execute_window(self, window):
        self.emit([repr((self.key, window.start, self.total))])


class Pairs(JoinBolt):
    outputs = ("result",)
    left, right = "events", "others"
    within_s, lateness_s = (1, 90), 0

    def match(self, left, right):
        self.emit([repr((self.key, left["at"], right["at"]))])


class Written(Sink):
    def write(self, tups, batch):
        written[batch] = [tup["result"] for tup in tups]


def job(bolt, rows, config, *, keys=100, tasks=2, ends=True):
    builder = TopologyBuilder("job", config={"topology.checkpoint.interval.secs": 0.05, **config})
    builder.set_spout("events", Events(rows, keys, ends))
    declarer = builder.set_bolt("bolt", bolt, parallelism=tasks).fields_grouping("events", ["key"])
    if isinstance(bolt, JoinBolt):
        builder.set_spout("others", Events(rows, keys, ends))
        declarer.fields_grouping("others", ["key"])
    builder.set_bolt("out", Written()).global_grouping("bolt")
    return builder.create_topology()


@pytest.fixture
def cluster(monkeypatch):
    """Some dozen rows fill the memory, and some more a file."""
    monkeypatch.setattr("rainband.worker.checkpointing.disk.chain.SLICE_BYTES", 2000)
    monkeypatch.setattr("rainband.worker.checkpointing.disk.chain.COPY_BYTES", 4000)
    monkeypatch.setattr("rainband.worker.checkpointing.disk.chain.FILE_BYTES", 20_000)
    monkeypatch.setattr("rainband.worker.checkpointing.disk.chain.COMPACTION_PACE", 0)
    monkeypatch.setattr("rainband.worker.checkpointing.disk.tables.RECORD_BYTES", 2000)
    monkeypatch.setattr("rainband.runtime.checkpoints.file_chain.SMALL_BYTES", 2000)
    monkeypatch.setattr("rainband.runtime.checkpoints.file_chain.PIECE_BYTES", 3000)
    written.clear()
    with tiny_pieces(rows_share=0.03), LocalCluster(virtual_clock=True, slots=1, check_values=False) as made:
        yield made


def results(running):
    running.wait_drained(300)
    running.kill()
    found = sorted([result for batch in written.values() for result in batch])
    written.clear()
    return found


def disks(cluster):
    return cluster.do(lambda engine: [worker.keeper.disk for host in engine.hosts for _, worker in host.workers()])


@pytest.mark.parametrize("seed", range(1))
@pytest.mark.parametrize("bolt", [Everything, Visits, Totals, Pairs])
def test_results_are_those_of_state_in_memory(cluster, bolt, seed):
    random, expected = Random(seed), results(cluster.submit(job(bolt(), 1200, {})))
    for rows, config in (500, ON_DISK), (600, {}), (1200, ON_DISK):
        config = {**config, "topology.workers": random.randint(1, 2)}
        topology = job(bolt(), rows, config, tasks=random.randint(1, 3), ends=rows == 1200)
        running = cluster.submit(topology, replace=True)
        for loses_database in False, True:
            running.wait_running(300)
            cluster.advance(random.random() / 10)
            for disk in filter(None, disks(cluster)[:loses_database]):
                disk.database.discard()
            cluster.kill_worker()
        running.wait_running(300)
    assert results(running) == expected


def test_the_rows_of_closing_windows_are_read_together(cluster, monkeypatch):
    def get_many(self, ids, keys, get_many=DatabaseTable.get_many):
        found = get_many(self, ids, keys)
        rows.extend(filter(None, found))
        return found

    rows = []
    monkeypatch.setattr(DatabaseTable, "get_many", get_many)
    assert len(results(cluster.submit(job(Totals(), 150, ON_DISK, keys=10**9, tasks=1)))) == 150
    assert len(rows) > 150


class Count(StatefulBolt):
    outputs = ("result",)
    count = State(0)
    recent = State(0, ttl_s=10)

    def execute(self, tup):
        self.count += 1
        self.recent += 1
        self.emit([self.count])


def test_memory_stays_small_and_a_restart_reuses_the_database(cluster):
    running = cluster.submit(job(Count(), 600, ON_DISK, keys=10**9, tasks=1, ends=False))
    cluster.advance(3)
    (before,) = disks(cluster)
    sizes = {name: (table.rows.size, len(table.rows.by_key)) for (_, name), table in before.tables.cached.items()}
    assert (sizes["count"][0], sizes["recent"][0]) == (600, 20)
    assert sizes["count"][1] < 150
    before.database.writer.execute("CREATE TABLE same (file)")
    cluster.kill_worker()
    cluster.advance(3)
    assert disks(cluster)[0].database.writer.execute("SELECT * FROM same").fetchall() == []
    assert running.statistics().components["bolt"].state.keys == 600


def test_a_full_disk_pauses_the_topology(cluster, monkeypatch):
    def write(self, block):
        raise sqlite3.OperationalError("database or disk is full")

    expected = results(cluster.submit(job(Count(), 600, {}, keys=300)))
    with monkeypatch.context() as full:
        full.setattr(DatabaseTable, "write", write)
        running = cluster.submit(job(Count(), 600, ON_DISK, keys=300))
        cluster.advance(3)
        running.deactivate()  # with each assignment, the worker counts anew what shuts its gates
        running.activate()
        cluster.advance(3)
        assert running.statistics().components["bolt"].executed < 400
        assert "disk is full" in running.statistics().health.findings[0].text
        assert "disk is full" in running.errors()[0].error
        assert "memory for state is full" in running.probe(0.5).paths[0].stuck.why
    assert results(running) == expected


def test_a_damaged_database_is_built_again(cluster):
    expected = results(cluster.submit(job(Count(), 900, {}, keys=300)))
    running = cluster.submit(job(Count(), 900, ON_DISK, keys=300, tasks=1))
    running.wait_until(lambda statistics: statistics.acked > 200, 60)
    disks(cluster)[0].database.writer.execute("UPDATE rows_1 SET data = x'80'")
    running.wait_until(lambda statistics: statistics.restarts, 60)
    assert results(running) == expected


def test_a_database_from_before_a_boot_is_built_again(cluster, monkeypatch, tmp_path):
    monkeypatch.setattr("rainband.runtime.checkpoints.disk.database.BOOT_ID", tmp_path / "boot")
    (tmp_path / "boot").write_text("first")
    running = cluster.submit(job(Count(), 200, ON_DISK, keys=10**9, tasks=1, ends=False))
    cluster.advance(3)
    disks(cluster)[0].database.writer.execute("DELETE FROM rows_1")
    (tmp_path / "boot").write_text("second")
    cluster.kill_worker()
    cluster.advance(3)
    key = next(key for at in range(200) if (key := Random(at).randrange(10**9)) % 3 == 0)
    assert running.state("bolt", key)["count"] == 1


@pytest.mark.parametrize("is_missing", [False, True])
def test_a_damaged_file_is_written_again_before_a_savepoint(cluster, is_missing):
    expected = results(cluster.submit(job(Count(), 600, {}, keys=300)))
    running = cluster.submit(job(Count(), 300, ON_DISK, keys=300, ends=False))
    cluster.advance(3)
    (disk,) = disks(cluster)
    files, oldest = disk.checkpoints.files.files, disk.chain.files[0]
    content = files.pop(oldest)
    if not is_missing:
        files[oldest] = b"?" + content
    running.rebalance(workers=2)
    assert "written again from the database" in running.errors()[0].error
    assert results(cluster.submit(job(Count(), 600, {}, keys=300), replace=True)) == expected


def test_a_damaged_last_file_leads_back_to_an_earlier_checkpoint(cluster):
    running = cluster.submit(job(Count(), 600, ON_DISK, keys=300, tasks=1, ends=False))
    cluster.advance(3)
    counts = [running.state("bolt", key) for key in range(0, 30, 3)]
    (disk,) = disks(cluster)
    disk.checkpoints.files.files[disk.chain.names[-1]] = b"?"
    cluster.kill_worker()
    cluster.advance(10)
    assert any("return to an earlier checkpoint" in found.error for found in running.errors())
    assert [running.state("bolt", key) for key in range(0, 30, 3)] == counts


class Early(Totals):
    early_s = 1

    def early(self, window):
        self.emit([repr((self.key, self.total))])


def test_early_results_are_repeated_after_a_restart(cluster):
    cluster.submit(job(Early(), 300, ON_DISK, keys=10**9, ends=False))
    cluster.advance(4)
    before = {result for batch in written.values() for result in batch}
    written.clear()
    cluster.kill_worker()
    cluster.advance(4)
    assert {result for batch in written.values() for result in batch} == before
    assert len(before) == 300
