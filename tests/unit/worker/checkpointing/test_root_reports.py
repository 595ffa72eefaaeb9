"""When a worker reports the rows that its checkpoint still has, and when waiting acks ask for a checkpoint."""

import msgspec
import pytest

from kit.parts import ReliableNumbers
from rainband import LocalCluster, StatefulBolt, TopologyBuilder
from rainband.acker.unacked import RootReport
from rainband.errors import WireError
from rainband.worker.checkpointing.protocol import BARRIER, NUMBER
from rainband.worker.checkpointing.root_reports import HURRIED_TRIES, REPORT_OF, ROOT_REPORT

NOW = 100.0


class Discard(StatefulBolt):
    def execute(self, tup):
        pass


@pytest.fixture
def checkpoints():
    """The checkpoints of the spout's worker, which has taken a snapshot and waits for its only peer."""
    builder = TopologyBuilder("job", config={"topology.workers": 2, "topology.max.spout.pending": 4})
    builder.set_spout("numbers", ReliableNumbers(0), config={"topology.spout.ack": "processed"})
    builder.set_bolt("discard", Discard()).global_grouping("numbers")
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(30)
        workers = cluster.do(lambda engine: engine.running_workers())
        (checkpoints,) = [worker.keeper.checkpoints for worker in workers if worker.wiring.local_spouts]
        checkpoints.take_snapshot(checkpoints.number + 1, cluster.now)
        yield checkpoints


@pytest.fixture
def spout(checkpoints):
    (spout,) = checkpoints.wiring.tracker.spouts.values()
    return spout


def receive(checkpoints, payload):
    (peer,) = checkpoints.flusher.outboxes
    checkpoints.receive_barrier(peer, payload, NOW)
    return peer


def test_a_worker_reports_once_when_it_has_all_barriers(checkpoints, spout):
    assert spout.emitter.unacked.reports == []
    for _ in range(2):
        receive(checkpoints, NUMBER.pack(BARRIER, checkpoints.number))
    assert spout.emitter.unacked.reports == [RootReport(checkpoints.number, {}, [])]


def test_only_the_report_of_the_current_checkpoint_ends_the_wait(checkpoints, spout):
    peer = receive(checkpoints, NUMBER.pack(BARRIER, checkpoints.number))
    with pytest.raises(WireError):
        receive(checkpoints, ROOT_REPORT)
    for number in checkpoints.number - 1, checkpoints.number:
        assert checkpoints.awaited_barriers == {REPORT_OF + peer}
        report = RootReport(number, {}, [7])
        receive(checkpoints, ROOT_REPORT + msgspec.msgpack.encode(report))
        assert report in spout.emitter.unacked.reports
    assert not checkpoints.awaited_barriers


def test_the_dead_letters_of_an_abandoned_checkpoint_are_reported_with_the_next(checkpoints, spout):
    checkpoints.wiring.run_queue.dead_lettered.add(7)
    checkpoints.take_snapshot(checkpoints.number + 1, NOW)
    for _ in range(2):
        receive(checkpoints, NUMBER.pack(BARRIER, checkpoints.number + 1))
    assert [report.dead_lettered for report in spout.emitter.unacked.reports] == [[7], []]


def test_waiting_acks_hurry_a_checkpoint_only_where_it_helps(checkpoints, spout):
    reports = checkpoints.root_reports

    def is_wanted(rows, is_active=True, fruitless=0, intervals=0.5):
        spout.active = is_active
        spout.emitter.unacked.message_ids = dict.fromkeys(range(1, rows + 1))
        spout.emitter.unacked.fruitless_checkpoints = fruitless
        checkpoints.wiring.run_queue.now = checkpoints.schedule.began_at + intervals * checkpoints.interval_s
        return reports.wants_checkpoint

    assert is_wanted(rows=2)
    assert not is_wanted(rows=1)
    assert not is_wanted(rows=2, intervals=0.05)
    assert not is_wanted(rows=2, fruitless=HURRIED_TRIES)
    assert is_wanted(rows=1, is_active=False)
    assert not is_wanted(rows=0, is_active=False)


def test_a_hurried_checkpoint_waits_for_the_confirmation_of_the_last(checkpoints, spout):
    number = checkpoints.number
    now = checkpoints.schedule.began_at + checkpoints.interval_s / 2
    checkpoints.wiring.run_queue.now = now
    spout.emitter.unacked.message_ids.update({1: "a", 2: "b"})
    checkpoints.awaited_barriers.clear()
    for _ in range(20):
        checkpoints.step(now)
    assert checkpoints.part.number == checkpoints.number == number
    checkpoints.confirm(number, now)
    checkpoints.step(now)
    assert checkpoints.number == number + 1
