"""State on disk moves by key group: a worker keeps what it has, and loads only what it gains."""

from collections import Counter
from dataclasses import field, make_dataclass

import pytest
from msgspec.structs import replace

from rainband import LocalCluster, ReliableSpout, State, StatefulBolt, TopologyBuilder
from rainband.errors import StoreError
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable
from rainband.runtime.checkpoints.disk.preloading import preload
from rainband.runtime.checkpoints.files import MemoryStateFiles
from rainband.runtime.checkpoints.key_group_assignments import needed_files, selected
from rainband.runtime.checkpoints.parts import part_records
from rainband.state.disk.stored import decode_row, encode_rows

KEYS = 600
script = []


class Script(ReliableSpout):
    outputs = ("key", "amount", "at")
    event_time, idle_s, next = "at", 1e6, 0

    def next_tuple(self):
        for at in range(self.next, min(len(script), self.next + 100)):
            self.emit([*script[at], at], message_id=at)
            self.next += 1

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


class Sums(StatefulBolt):
    """A sum of 0 is no row."""

    lateness_s = 0
    total = State(0)

    def execute(self, tup):
        self.total += tup["amount"]


class AlsoCounts(Sums):
    count = State(0)

    def execute(self, tup):
        super().execute(tup)
        self.count += 1


class Forgets(Sums):
    total = State(0, ttl_s=50)


def job(bolt=None, tasks=2, name="sums", workers=1, memory_mb=1):
    config = {"topology.state.memory.mb": memory_mb, "topology.workers": workers}
    builder = TopologyBuilder("job", config={"topology.checkpoint.interval.secs": 0.1, **config})
    builder.set_spout("script", Script())
    builder.set_bolt(name, bolt or Sums(), parallelism=tasks).fields_grouping("script", ["key"])
    return builder.create_topology()


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr("rainband.worker.checkpointing.disk.state.ROWS_SHARE", 0.05)
    monkeypatch.setattr("rainband.worker.checkpointing.disk.tables.RECORD_BYTES", 20)
    script.clear()
    with LocalCluster(virtual_clock=True, supervisors=1, slots=3, burst=50, check_values=False) as made:
        yield made


@pytest.fixture
def loaded(monkeypatch):
    """The keys that are put into databases from files."""

    def load(self, block, load=DatabaseTable.load):
        keys.extend(block.values[1 :: block.width])
        load(self, block)

    keys = []
    monkeypatch.setattr(DatabaseTable, "load", load)
    return keys


def add(cluster, keys, amount=1):
    script.extend((key, amount) for key in keys)
    cluster.advance(1.5)


def deploy(cluster, topology, **options):
    running = cluster.submit(topology, replace=True, **options)
    cluster.advance(1)
    return running


def workers(cluster):
    return cluster.do(lambda engine: [worker for host in engine.hosts for _, worker in host.workers()])


def rebuild(cluster):
    for worker in workers(cluster):
        worker.keeper.disk.database.discard()
    cluster.kill_worker()
    cluster.advance(3)


def assert_exact(running, name="sums"):
    expected = Counter()
    for key, amount in script:
        expected[key] += amount
    assert {key: state["total"] for (key,), state in running.scan(name)} == +expected
    assert running.statistics().components[name].state.keys == len(+expected)


def test_a_deploy_with_other_names_and_task_ids_copies_no_row(cluster, loaded):
    deploy(cluster, job())
    add(cluster, range(KEYS))
    running = deploy(cluster, job(name="before_the_spout"), rename_state={"sums": "before_the_spout"})
    add(cluster, [5])
    assert loaded == []
    assert max(one.bytes for one in running.checkpoints()) < 1500
    assert_exact(running, "before_the_spout")
    rebuild(cluster)
    assert_exact(running, "before_the_spout")


def test_groups_that_return_do_not_bring_deleted_rows_back(cluster, loaded):
    deploy(cluster, job(workers=2))
    add(cluster, range(KEYS))
    running = deploy(cluster, job(tasks=3, workers=2))
    assert KEYS / 4 < len(loaded) < KEYS * 0.4
    add(cluster, range(0, KEYS, 2), -1)
    assert_exact(running)
    databases = [worker.keeper.disk.database for worker in workers(cluster)]
    tables = [(database, number) for database in databases for number in database.contents.tables]
    assert sum(len(list(one.read(f"SELECT id FROM rows_{number}"))) for one, number in tables) == KEYS / 2
    running = deploy(cluster, job(workers=2))
    assert_exact(running)
    rebuild(cluster)
    assert_exact(running)
    assert_exact(deploy(cluster, job(tasks=3, workers=3, memory_mb=None)))


def test_a_dropped_state_begins_empty_when_it_is_declared_again(cluster):
    deploy(cluster, job(AlsoCounts()))
    add(cluster, range(20))
    deploy(cluster, job(), drop_state=["sums.count"])
    for _ in range(2):
        running = deploy(cluster, job(AlsoCounts()))
        assert running.state("sums", 7) == {"total": 1}
        rebuild(cluster)


@pytest.mark.parametrize("is_undated_in_memory", [False, True])
def test_rows_expire_after_a_deploy_has_given_them_a_time_to_live(cluster, is_undated_in_memory):
    deploy(cluster, job())
    add(cluster, range(200))
    if is_undated_in_memory:
        deploy(cluster, job(Forgets(), memory_mb=None))
    running = deploy(cluster, job(Forgets()))
    add(cluster, range(10))
    assert running.state("sums", 199) == {"total": 1}
    add(cluster, [0, 1, 2, 3, 4, 5] * 40)
    assert running.statistics().components["sums"].state.keys == 6


@pytest.mark.parametrize("memory_mb", [1, None])
def test_keys_are_found_after_their_class_has_got_a_field(cluster, monkeypatch, tmp_path, memory_mb):
    def define(*fields):
        made = make_dataclass("Account", fields, frozen=True)
        made.__module__ = __name__
        monkeypatch.setitem(globals(), "Account", made)
        return made

    account = define("number")
    running = deploy(cluster, job(workers=2, memory_mb=memory_mb))
    add(cluster, map(account, range(20)))
    running.savepoint(tmp_path / "saved")
    running.kill()
    account = define("number", ("bank", str, field(default="ours")))
    running = cluster.submit(job(workers=2, memory_mb=memory_mb), start_from=tmp_path / "saved")
    add(cluster, map(account, range(20)))
    assert [running.state("sums", account(number)) for number in range(20)] == [{"total": 2}] * 20


def test_the_checkpoint_of_a_restart_stays_whole_for_a_return_to_it(cluster, monkeypatch):
    monkeypatch.setattr("rainband.runtime.checkpoints.file_chain.chain_number", lambda number, length: number)
    deploy(cluster, job())
    add(cluster, range(20))
    cluster.kill_worker()
    cluster.advance(3)
    (worker,) = workers(cluster)
    start, checkpoints = worker.assignment.checkpoint, worker.keeper.checkpoints
    assert checkpoints.confirmed == start.number + 1
    assert set(start.parts[0].files) <= checkpoints.files.files.keys()


def last_savepoint(cluster):
    """The last checkpoint as a savepoint, and a function that reads its files."""
    (worker,) = workers(cluster)
    checkpoints = worker.keeper.checkpoints
    last = replace(worker.assignment.checkpoint, parts=(checkpoints.part,), plan=worker.plan.encode())
    return last, checkpoints.files.read


def test_what_was_loaded_ahead_is_not_seen_and_not_loaded_again(cluster, loaded):
    deploy(cluster, job(tasks=3))
    running, future = deploy(cluster, job(tasks=3)), job(tasks=2)
    (worker,) = workers(cluster)
    for keys, amount in (range(KEYS), 1), (range(0, KEYS, 3), -1):
        add(cluster, keys, amount)
        worker.keeper.checkpoints.is_copied = True
        worker.keeper.disk.preloaded_until = float("inf")
        loaded.clear()
        preload(worker.keeper.disk.database.path, *last_savepoint(cluster), future.plan, future.plan.tasks["sums"])
        assert len(keys) / 4 < len(loaded) < len(keys) * 0.45
        assert_exact(running)
    loaded.clear()
    add(cluster, range(30))
    assert_exact(deploy(cluster, future))
    assert 0 < len(loaded) < 30


def test_a_preload_stops_when_a_restarted_worker_takes_the_database_over(cluster):
    deploy(cluster, job(tasks=3))
    running, future = deploy(cluster, job(tasks=3)), job(tasks=2)
    add(cluster, range(100))
    (worker,) = workers(cluster)
    savepoint, read = last_savepoint(cluster)
    files = {name: read(name) for name in savepoint.parts[0].files}

    def read_slowly(name):
        if workers(cluster) == [worker]:
            cluster.kill_worker()
            cluster.advance(3)
            add(cluster, range(100), -1)
        return files[name]

    with pytest.raises(StoreError, match="another process has taken over"):
        preload(worker.keeper.disk.database.path, savepoint, read_slowly, future.plan, future.plan.tasks["sums"])
    add(cluster, range(10))
    assert_exact(running)
    assert_exact(deploy(cluster, future))


def test_a_worker_that_cannot_adopt_the_old_files_copies_its_database(cluster, monkeypatch):
    def adopt(self, name, read, path, adopt=MemoryStateFiles.adopt):
        if not name.endswith("-from0"):
            raise StoreError("the disk is full")
        return adopt(self, name, read, path)

    deploy(cluster, job())
    add(cluster, range(50))
    add(cluster, range(30, 100))
    monkeypatch.setattr(MemoryStateFiles, "adopt", adopt)
    running = deploy(cluster, job(tasks=3))
    add(cluster, range(10))
    (worker,) = workers(cluster)
    assert "-copy" in worker.keeper.checkpoints.part.files[0]
    rebuild(cluster)
    assert_exact(running)


def test_a_task_fetches_little_more_than_its_groups_and_finds_a_row_by_its_position(cluster):
    deploy(cluster, job(tasks=1))
    deploy(cluster, job(tasks=1))
    add(cluster, range(KEYS), 7)
    (savepoint, read), plan = last_savepoint(cluster), job(tasks=4).plan
    (part,), found = savepoint.parts, set()
    for task in plan.tasks["sums"]:
        needed = needed_files(savepoint, plan, [task])
        files = {name: selected(read(name), one) if one else read(name) for name, one in needed.items()}
        keys = {row[0] for _, table, rows in part_records(part, files.get) if table == "total" for row in rows}
        assert len(keys) < KEYS * 0.6
        found |= keys
    assert found == set(range(KEYS))
    data, (row,) = b"".join(map(read, part.files)), encode_rows([(345, 7)])
    assert decode_row(data[data.index(row) :][: len(row)]) == (345, 7)


@pytest.mark.parametrize("memory_mb", [1, None])
def test_a_short_interval_leaves_few_files_and_copies_no_more_state(cluster, memory_mb):
    running = deploy(cluster, job(memory_mb=memory_mb))
    add(cluster, [f"{number:0200}" for number in range(KEYS)])
    (worker,) = workers(cluster)
    sizes = {}
    for number in range(150):
        script.append((number, 1))
        cluster.advance(0.15)
        part = worker.keeper.checkpoints.part
        sizes[part.number] = part.bytes
        assert len(part.files) < 28
    assert len(sizes) > 100
    assert sum(size > 100_000 for number, size in sizes.items() if number > 64) <= 1
    cluster.kill_worker()
    cluster.advance(3)
    assert_exact(running)
