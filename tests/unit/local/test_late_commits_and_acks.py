"""A source forgets only finished rows, an ending waits while they move, and it says what cutting that short costs."""

import asyncio
import re
from types import SimpleNamespace

import pytest

from rainband import Bolt, FailTuple, LocalCluster, ManualBolt, Sink, Spout, TopologyBuilder
from rainband.records.checkpoints import Checkpoint
from rainband.records.requests import Kill
from rainband.sources import Reader, SourceSpout, partitions
from rainband.sources.built_in import BuiltInSource
from rainband.topology.traits.source_traits import SourceTraits
from rainband.worker.spouts import late_acks
from rainband.worker.trees import finished_rows

TIMEOUT = "topology.message.timeout.secs"
ACK = "topology.spout.ack"
WORLD = SimpleNamespace()


class Topic(BuiltInSource):
    """Like Kafka with start="committed"."""

    def _describe_source(self):
        return SourceTraits(confirms_rows=True)

    def partitions(self):
        return ["0"]

    def open(self, partition, position):
        return TopicReader(WORLD.committed if position is None else position)


class TopicReader(Reader):
    def __init__(self, position):
        self.position = position

    def read(self, limit):
        records = list(range(self.position, min(WORLD.rows, self.position + limit)))
        self.position += len(records)
        return records

    def commit(self, position):
        WORLD.committed = position


class Range(Topic):
    """The same with an `end`."""

    ends = True

    def open(self, partition, position):
        return RangeReader(position or 0)


class RangeReader(TopicReader):
    @property
    def ended(self):
        return self.position == WORLD.rows


class Queue(Spout):
    outputs = ("n",)

    def next_tuple(self):
        if WORLD.delivered < WORLD.rows:
            self.emit([WORLD.delivered], message_id=WORLD.delivered)
            WORLD.delivered += 1

    def ack(self, message_id):
        WORLD.acked.append(message_id)


class Step(Bolt):
    outputs = ("n",)

    def execute(self, tup):
        self.emit(tup.values)


class Pairs(ManualBolt):
    outputs = ("n",)
    first = None

    def execute(self, tup):
        if self.first is None:
            self.first = tup
            return
        for held in (self.first, tup):
            self.emit(held.values, anchors=[held])
            self.ack(held)
        self.first = None


class Ledger(Sink):
    def write(self, tups, batch):
        numbers = [tup["n"] for tup in tups]
        if WORLD.refuses:
            raise FailTuple("the table is read-only", tups=tups)
        if max(numbers) >= WORLD.down_from:
            raise ConnectionError("the ledger is restarting")
        WORLD.written += numbers


def topic():
    return SourceSpout(Topic(), outputs=["n"])


def build(spout, step=None, rate=None, **config):
    builder = TopologyBuilder("shop", config={"topology.spout.wait.ms": 100, **config})
    builder.set_spout("orders", spout)
    builder.set_bolt("step", step or Step(), rate=rate).shuffle_grouping("orders")
    builder.set_bolt("ledger", Ledger()).shuffle_grouping("step")
    return builder.create_topology()


def build_local(step=None, **config):
    """As a run on the real clock without a state directory has it."""
    return build(Queue(), step, **config)._as_transient()


def trickle(cluster, seconds):
    for _ in range(seconds):
        WORLD.rows += 1
        cluster.advance(1)


def count_stated(caplog):
    return sum(map(int, re.findall(r"up to (\d+) confirmed rows were dropped", caplog.text)))


def has_kept_rows(caplog):
    return "was killed with unfinished rows" in caplog.text


def find_progress(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "rainband.progress"]


@pytest.fixture
def cluster():
    vars(WORLD).update(rows=40, delivered=0, committed=0, acked=[], written=[], down_from=10**9, refuses=False)
    with LocalCluster(virtual_clock=True) as made:
        yield made


@pytest.mark.parametrize("workers", [1, 2])
def test_a_commit_waits_for_the_sink(cluster, workers):
    cluster.submit(build(topic(), **{"topology.workers": workers}))
    cluster.advance(4)
    assert WORLD.committed == 40
    WORLD.down_from = 40
    trickle(cluster, 4)
    assert WORLD.committed == 40
    WORLD.down_from = 10**9
    cluster.advance(10)
    assert (WORLD.committed, WORLD.written) == (44, list(range(44)))


@pytest.mark.slow
@pytest.mark.parametrize("has_finished", [True, False])
def test_a_spout_that_reads_no_more_after_a_crash_still_commits_its_restored_rows(cluster, has_finished):
    WORLD.down_from = 0
    cluster.submit(build(SourceSpout(Range() if has_finished else Topic(), outputs=["n"])))
    cluster.advance(3)
    if not has_finished:
        cluster.call(Kill("shop"))
    cluster.kill_worker()
    cluster.advance(5)
    assert WORLD.committed == 0
    WORLD.down_from = 10**9
    cluster.advance(30)
    assert (WORLD.committed, WORLD.written) == (40, list(range(40)))


def test_batches_that_are_merged_for_one_try_stay_unfinished(cluster):
    """A sink that refuses every row gets its batches together, and then one by one again."""
    WORLD.refuses = True
    cluster.submit(build(topic()))
    trickle(cluster, 12)
    WORLD.refuses = False
    WORLD.down_from = 46
    for _ in range(90):
        cluster.advance(1)
        assert WORLD.committed <= len(WORLD.written)
    assert WORLD.written


@pytest.mark.slow
def test_the_positions_of_a_long_outage_take_bounded_memory(cluster, monkeypatch):
    monkeypatch.setattr(partitions, "UNCOMMITTED_MAX", 4)
    monkeypatch.setattr(finished_rows, "MARKS_MAX", 4)
    WORLD.down_from = 0
    cluster.submit(build(topic()))
    trickle(cluster, 30)
    [spout] = cluster.do(lambda engine: [*engine.running_workers()[0].wiring.local_spouts.values()])
    reading = spout.instance._SourceSpout__partitions
    assert max(len(spout.feed.unreleased), len(reading.batches), len(reading.active["0"].sent)) <= 8
    WORLD.down_from = 10**9
    for _ in range(70):
        cluster.advance(1)
        assert WORLD.committed <= len(WORLD.written)
    assert WORLD.committed == 70


def test_with_an_older_nimbus_commits_come_at_the_checkpoint_and_their_rows_are_kept(cluster, monkeypatch, caplog):
    monkeypatch.setattr(Checkpoint, "waiting_since", None)
    WORLD.down_from = 0
    running = cluster.submit(build(topic()))
    cluster.advance(4)
    running.kill(wait_s=0)
    assert (WORLD.committed, has_kept_rows(caplog)) == (40, True)


def test_a_local_run_acks_only_written_rows_and_so_drops_none(cluster, caplog):
    running = cluster.submit(build_local())
    cluster.advance(4)
    WORLD.down_from = 40
    trickle(cluster, 4)
    running.kill(wait_s=0)
    assert (WORLD.acked, has_kept_rows(caplog)) == (list(range(40)), False)


def test_a_local_run_obeys_an_explicit_ack_setting(cluster, caplog):
    WORLD.down_from = 0
    running = cluster.submit(build_local(**{"topology.spout.ack": "saved"}))
    cluster.advance(4)
    running.kill(wait_s=0)
    assert (len(WORLD.acked), has_kept_rows(caplog)) == (40, True)


def test_a_row_that_a_manual_bolt_holds_is_acked_and_kept(cluster, caplog):
    WORLD.rows = 41
    running = cluster.submit(build_local(Pairs()))
    cluster.advance(4)
    running.kill(wait_s=0)
    assert (len(WORLD.acked), len(WORLD.written)) == (41, 40)
    assert has_kept_rows(caplog)


HANDOVERS = {
    "deploy": lambda cluster, running, folder: cluster.submit(build_local(), replace=True, wait_s=1),
    "rebalance": lambda cluster, running, folder: running.rebalance(workers=2, wait_s=1),
    "savepoint": lambda cluster, running, folder: running.savepoint(folder / "saved", wait_s=1),
}


@pytest.mark.slow
@pytest.mark.parametrize("handover", HANDOVERS)
@pytest.mark.parametrize("recovers", [False, True])
def test_the_rows_that_a_handover_acks_count_until_they_are_written(cluster, caplog, tmp_path, handover, recovers):
    WORLD.down_from = 0
    running = cluster.submit(build_local())
    cluster.advance(4)
    HANDOVERS[handover](cluster, running, tmp_path)
    cluster.advance(10)
    assert WORLD.acked == list(range(40))
    if recovers:
        WORLD.down_from = 40
        cluster.advance(40)
        trickle(cluster, 4)
    running.kill(wait_s=0)
    assert (has_kept_rows(caplog), len(WORLD.written)) == ((False, 40) if recovers else (True, 0))


def test_a_spout_with_too_many_waiting_acks_stops_reading_until_they_are_released(cluster, monkeypatch):
    monkeypatch.setattr(late_acks, "WAITING_MAX", 40)
    WORLD.down_from = 0
    cluster.submit(build_local())
    cluster.advance(3)
    trickle(cluster, 3)
    assert WORLD.delivered == 40
    WORLD.down_from = 10**9
    cluster.advance(10)
    assert WORLD.acked == list(range(43))


@pytest.mark.slow
@pytest.mark.parametrize("make_spout", [Queue, topic])
def test_a_kill_waits_while_rows_move_and_says_so(cluster, caplog, make_spout):
    WORLD.rows = 100  # longer than the timeout, and than the client's own wait after it
    running = cluster.submit(build(make_spout(), rate=2, **{TIMEOUT: 5}))
    cluster.advance(2)
    running.kill()
    assert (WORLD.written, has_kept_rows(caplog)) == (list(range(100)), False)
    assert max(len(WORLD.acked), WORLD.committed) == 100
    assert re.search(r"finishing up to \d+ rows.*--wait 0", find_progress(caplog)[0])


@pytest.mark.slow
def test_a_kill_goes_on_waiting_after_a_crash_has_restored_rows(cluster):
    WORLD.rows = 60
    cluster.submit(build(topic(), rate=2, **{TIMEOUT: 8}))
    cluster.advance(2)
    cluster.call(Kill("shop"))
    cluster.advance(3)
    cluster.kill_worker()
    cluster.advance(60)
    assert sorted(set(WORLD.written)) == list(range(60))


@pytest.mark.parametrize("wait_s", [None, 3])
def test_a_kill_gives_up_when_no_row_moves_or_its_explicit_wait_is_over(cluster, caplog, wait_s):
    WORLD.down_from = 0 if wait_s is None else 10**9
    running = cluster.submit(build(Queue(), rate=None if wait_s is None else 2, **{TIMEOUT: 3}))
    cluster.advance(2)
    running.kill(wait_s=wait_s)
    assert len(WORLD.written) < 20
    WORLD.down_from = 10**9
    running.rollback()
    cluster.advance(60)
    assert sorted(WORLD.written) == list(range(40))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("make_spout", "cost"), [(Queue, r"drops up to \d+ confirmed rows"), (topic, "loses nothing, but the next run")]
)
def test_dropping_state_waits_while_rows_move_and_shows_the_cost_of_not_waiting(cluster, caplog, make_spout, cost):
    cluster.submit(build(make_spout(), rate=2, **{TIMEOUT: 5}))
    cluster.advance(2)
    cluster.submit(build(make_spout()), replace=True, drop_state=["*"])
    cluster.advance(5)
    assert (WORLD.written, count_stated(caplog)) == (list(range(40)), 0)
    assert re.search(rf"finishing up to \d+ rows\. Ctrl-C cancels.*--wait 0 {cost}", find_progress(caplog)[0])


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [1.4, 3.1, 3.4, 3.7, 4.0])
def test_a_kill_without_a_wait_and_its_rollback_write_each_acked_row_once(cluster, caplog, seconds):
    WORLD.rows = 100
    running = cluster.submit(build(Queue(), rate=10, **{"topology.checkpoint.interval.secs": 1}))
    cluster.advance(seconds)
    running.kill(wait_s=0)
    assert has_kept_rows(caplog) or set(WORLD.acked) <= set(WORLD.written)
    running.rollback()
    cluster.advance(30)
    assert sorted(WORLD.written) == sorted({*WORLD.acked, *WORLD.written})  # this queue repeats no unacked row


@pytest.mark.slow
def test_rows_that_move_towards_a_sink_that_is_down_do_not_extend_a_kill(cluster, caplog):
    WORLD.down_from = 0
    running = cluster.submit(build(Queue(), rate=1, **{TIMEOUT: 4}))
    cluster.advance(3)
    running.kill()
    assert (cluster.now < 15, has_kept_rows(caplog)) == (True, True)


@pytest.mark.parametrize(("rate", "config", "notices"), [(2, {}, 1), (None, {}, 0), (2, {ACK: "saved"}, 0)])
def test_overdue_acks_get_one_notice(cluster, rate, config, notices):
    running = cluster.submit(build(Queue(), rate=rate, **config)._as_transient())
    cluster.advance(12)
    errors = [error.error for error in running.errors()]
    assert len(errors) == notices
    assert all("--state" in error and "prefetch" in error for error in errors)


def test_waiting_acks_do_not_cut_steady_rows_into_more_batches(cluster):
    class SlowLedger(Ledger):
        async def write(self, tups, batch):
            WORLD.written.append(batch)
            await asyncio.sleep(0.2)

    builder = TopologyBuilder("shop", config={"topology.spout.wait.ms": 10})
    builder.set_spout("orders", Queue())
    builder.set_bolt("ledger", SlowLedger()).shuffle_grouping("orders")
    cluster.submit(builder.create_topology()._as_transient())
    for _ in range(100):
        WORLD.rows += 1
        cluster.advance(0.05)
    assert 4 <= len(WORLD.written) <= 6
