"""Expiry frees state, but never passes work that is still due."""

import asyncio

import pytest

from rainband import ListState, LocalCluster, MapState, State, StatefulBolt, TopologyBuilder, drive_topology
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable
from rainband.sources import PushSource
from rainband.state.backend.collections import MapTable
from rainband.state.backend.tables import FOREVER, Call, ValueTable
from rainband.state.rows import rows_of

pytestmark = pytest.mark.slow

TTL_S = 4
ON_DISK = {"topology.state.memory.mb": 8}


class Digest(StatefulBolt):
    """Collects the rows of a key, and emits how many each kind of state has."""

    outputs = ("key", "counts")
    waits_out = (ConnectionError,)
    count = State(0)
    items = ListState()
    entries = MapState()

    def __init__(self, ttl_s=TTL_S, down_until=0, ticks=1):
        self.count = State(0, ttl_s=ttl_s)
        self.items = ListState(ttl_s=ttl_s)
        self.entries = MapState(ttl_s=ttl_s)
        self.down_until = down_until
        self.ticks = ticks

    def execute(self, tup):
        if tup["action"] == "read":
            self.report()
        elif tup["action"] == "fail":
            raise ValueError("a bad row")
        elif tup["action"] == "fire":
            self.set_real_timer(0, "1")
        else:
            if tup["action"] == "collect":
                self.set_real_timer(self.real_time() + 2, str(self.ticks))
            self.count += 1
            self.items.append(self.count)
            self.entries[self.count] = True

    def on_real_timer(self, at, name):
        if name == "1":
            self.report()
        else:
            self.set_real_timer(at + 0.5, str(int(name) - 1))

    def report(self):
        if self.real_time() < self.down_until:
            raise ConnectionError("the service is down")
        self.emit([*self.key, (self.count, len(self.items), len(self.entries))])


class AsyncDigest(Digest):
    async def execute(self, tup):
        await asyncio.sleep(0.01)
        super().execute(tup)

    async def on_real_timer(self, at, name):
        await asyncio.sleep(0.01)
        super().on_real_timer(at, name)


class BlockingDigest(Digest):
    blocking = True


class Job:
    def __init__(self, cluster, bolt, config=None, event_time=None):
        self.cluster = cluster
        self.config = {"topology.spout.wait.ms": 250, **(config or {})}
        self.source = PushSource(outputs=["key", "action", "at"], event_time=event_time)
        self.submit(bolt)

    def submit(self, bolt, tasks=1, **options):
        builder = TopologyBuilder("job", self.config)
        builder.set_spout("rows", self.source)
        builder.set_bolt("digest", bolt, tasks).fields_grouping("rows", ["key"])
        self.running = self.cluster.submit(builder.create_topology(), **options)

    def put(self, keys, action, at=None):
        for key in keys:
            self.source.put([key, action, self.cluster.now if at is None else at])
        self.cluster.advance(0.5)

    def stop_and_start(self, bolt, folder):
        self.running.kill(savepoint=folder / "saved")
        self.cluster.advance(3 * TTL_S)
        self.source = PushSource(outputs=self.source.outputs)
        self.submit(bolt, start_from=folder / "saved")

    def emitted(self):
        return self.running.emitted("digest")

    def count_keys(self):
        return self.running.statistics().components["digest"].state.keys


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        yield cluster
        cluster.close(timeout_s=0)


each_kind = pytest.mark.parametrize("kind", [Digest, AsyncDigest, BlockingDigest])
each_store = pytest.mark.parametrize("config", [{}, ON_DISK], ids=["memory", "disk"])


@each_kind
@each_store
@pytest.mark.parametrize(("ticks", "count"), [(1, 1), (3, 1), (7, 0)])
def test_a_timer_sees_the_state_of_its_due_time_after_a_stop(cluster, tmp_path, kind, config, ticks, count):
    job = Job(cluster, kind(ticks=ticks), config)
    job.put("ab", "collect")
    job.stop_and_start(kind(), tmp_path)
    cluster.advance(4)
    assert sorted(job.emitted()) == [("a", (count,) * 3), ("b", (count,) * 3)]
    assert job.count_keys() == 0


@pytest.mark.parametrize(("kind", "keys"), [(Digest, 300), (AsyncDigest, 100), (BlockingDigest, 4)])
@pytest.mark.parametrize(("event_time", "lag_s"), [(None, 0), ("at", 0), ("at", 1000)])
def test_overdue_timers_fire_before_the_backlog_of_a_pause(cluster, kind, keys, event_time, lag_s):
    job = Job(cluster, kind(), event_time=event_time)
    job.put(range(keys), "collect", at=cluster.now - lag_s)
    job.put(range(keys), "add", at=cluster.now - lag_s)
    job.running.deactivate()
    cluster.advance(3 * TTL_S)
    job.put(reversed(range(keys)), "add", at=cluster.now - lag_s)
    job.running.activate()
    cluster.advance(1)
    assert sorted(job.emitted()) == [(key, (2, 2, 2)) for key in range(keys)]
    assert job.running.state("digest", keys - 1)["count"] == 1


@each_kind
def test_a_retried_timer_keeps_its_due_time(cluster, kind):
    job = Job(cluster, kind(down_until=7 * TTL_S))
    job.put("a", "collect")
    job.running.deactivate()
    cluster.advance(3 * TTL_S)
    job.running.activate()
    cluster.advance(8 * TTL_S)
    assert (job.emitted(), job.count_keys()) == ([("a", (1, 1, 1))], 0)


@pytest.mark.parametrize(
    ("kind", "config"), [(Digest, {}), (Digest, ON_DISK), (AsyncDigest, {}), (BlockingDigest, ON_DISK)]
)
def test_a_retried_timer_keeps_its_event_time_through_a_kill_and_a_rescaling(cluster, kind, config):
    job = Job(cluster, kind(down_until=15), config, event_time="at")
    job.put("aabbcc", "collect", at=-1000)
    cluster.advance(3)
    job.put("az", "add", at=-900)  # which would reset the state if it overtook the timer
    cluster.advance(3)
    cluster.kill_worker()
    cluster.advance(3)
    job.submit(kind(down_until=15), tasks=2, replace=True, wait_s=0)
    job.put("z", "add", at=-890)
    cluster.advance(15)
    assert sorted(job.emitted()) == [(key, (2, 2, 2)) for key in "abc"]
    job.put("z", "add", at=-880)
    cluster.advance(2)
    assert job.count_keys() == 1


def test_a_timer_that_is_given_up_stops_holding_expiry(cluster):
    class Broken(Digest):
        def report(self):
            raise ValueError("a bug")

    job = Job(cluster, Broken())
    job.put("a", "collect")
    cluster.advance(8 * TTL_S)
    assert (len(job.running.dead_letters().letters), job.count_keys()) == (1, 0)


@each_kind
@pytest.mark.parametrize("event_time", [None, "at"])
def test_timers_in_the_past_neither_see_nor_keep_expired_state(cluster, kind, event_time):
    job = Job(cluster, kind(), event_time=event_time)
    job.put("a", "add")
    for _ in range(6 * TTL_S):
        job.put("a", "fire")
    assert (job.emitted()[0], job.emitted()[3 * TTL_S]) == (("a", (1, 1, 1)), ("a", (0, 0, 0)))
    assert job.count_keys() == 0


@each_kind
@pytest.mark.parametrize("restarts", [False, True])
def test_a_waiting_row_holds_expiry_at_its_event_time(cluster, kind, restarts):
    config = {"topology.event.hold.secs": 1, "topology.event.hold.strict": True}
    job = Job(cluster, kind(down_until=15), config, event_time="at")
    job.put("a", "add", at=100)
    job.put("a", "read", at=101)
    for step in range(8):
        job.put("b", "add", at=200 + step)
    if restarts:
        cluster.kill_worker()
    cluster.advance(25)
    job.put("b", "add", at=210)
    cluster.advance(2)
    assert (job.emitted(), job.count_keys()) == ([("a", (1, 1, 1))], 1)


def test_rounding_does_not_make_expiry_query_the_database_in_each_pass(cluster, monkeypatch):
    job = Job(cluster, Digest(), ON_DISK, event_time="at")
    job.put("a", "add", at=0.1)
    job.put("b", "add", at=0.1 + 2 * TTL_S)  # subtracting it again gives less than 0.1
    cluster.advance(3)
    queries = []
    monkeypatch.setattr(DatabaseTable, "due_after", lambda *arguments, **_: queries.append(arguments) or [])
    cluster.advance(2)
    assert queries == []


def test_a_flow_of_very_late_bad_rows_does_not_stop_expiry(cluster):
    job = Job(cluster, Digest(), event_time="at")
    for step in range(40):
        job.put([step], "add", at=1000 + step)
        job.put([f"bad {step}"], "fail", at=0)
    assert job.count_keys() <= 5 * TTL_S


@each_kind
@each_store
def test_a_new_time_to_live_starts_now_despite_overdue_timers(cluster, tmp_path, kind, config):
    job = Job(cluster, kind(ttl_s=None, ticks=100), config)
    job.put("a", "collect")
    job.stop_and_start(kind(), tmp_path)
    cluster.advance(2)
    job.put("a", "read")
    assert job.emitted() == [("a", (1, 1, 1))]
    cluster.advance(3 * TTL_S)
    assert job.count_keys() == 0


@pytest.mark.parametrize("saved", [("a", 1), ("a", ({"x": 1}, {})), ("a", ({"x": 1}, {"x": FOREVER}))])
def test_the_start_of_a_new_time_to_live_is_saved(saved):
    def restore(row):
        call = Call("bolt")
        table = ValueTable("n", call, 0, 10.0, False) if saved[1] == 1 else MapTable("n", call, 10.0, False)
        table.restore(row)
        return table

    def save_changes(table):
        table.rows.take_snapshot(False)
        rows = rows_of(table.rows.take(10))
        table.rows.confirm()
        return rows

    table = restore(saved)
    save_changes(table)
    table.expire(50.0, now=100.0)
    table = restore(*save_changes(table))
    table.expire(119.0)
    assert table.rows.size == 1
    table.expire(120.0)
    assert table.rows.size == 0


def test_a_query_shows_no_expired_state_after_a_restart():
    digest = Digest(ttl_s=60)
    digest.lateness_s = 0
    builder = TopologyBuilder("job")
    builder.set_spout("rows", PushSource(outputs=["key", "action", "at"], event_time="at"))
    builder.set_bolt("digest", digest).fields_grouping("rows", ["key"])
    with drive_topology(builder.create_topology()) as job:
        job.send("rows", ["ann", "add", 1000], ["ben", "add", 1090])
        job.kill_worker("digest")
        assert job.state("digest", "ann") == {}
        assert job.state("digest", "ben") == {"count": 1, "items": [1], "entries": {1: True}}


@each_store
def test_state_that_expired_in_a_silence_stays_hidden_until_a_backlog_arrives(config):
    def build(tasks):
        digest = Digest(ttl_s=60)
        digest.lateness_s = 0
        builder = TopologyBuilder("job", config)
        builder.set_spout("rows", PushSource(outputs=["key", "action", "at"], event_time="at"))
        builder.set_bolt("digest", digest, parallelism=tasks).fields_grouping("rows", ["key"])
        return builder.create_topology()

    with drive_topology(build(1)) as job:
        job.send("rows", ["ann", "add", 1000], ["ben", "add", 1055])
        for step in (lambda: job.advance(40), job.kill_worker, lambda: job.deploy(build(2)), job.kill_worker):
            step()
            assert job.state("digest", "ann") == {}
            assert job.state("digest", "ben")["count"] == 1
        last_checkpoint = job.checkpoints()[-1].number
        job.advance(55)
        assert job.checkpoints()[-1].number == last_checkpoint
        assert job.state("digest", "ben") == {}
        job.send("rows", ["ben", "add", 1056])
        job.advance(2)
        job.kill_worker()
        assert [job.state("digest", key)["count"] for key in ("ann", "ben")] == [1, 2]
