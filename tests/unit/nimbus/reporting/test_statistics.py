"""Sums over workers that come, go and come back."""

from __future__ import annotations

import msgspec
import pytest

from kit.clusters import beat, word_count
from rainband.core.metrics.histogram import bucket_of
from rainband.nimbus.deploys.pauses import paused_and_empty
from rainband.nimbus.entries import TopologyEntry, TopologyRow
from rainband.nimbus.reporting.statistics import TopologyStatistics
from rainband.nimbus.store.history_store import HistoryStore
from rainband.nimbus.topologies import KnownTopology
from rainband.nimbus.workers.reports import WorkerReports
from rainband.records.checkpoints import CheckpointPart
from rainband.records.heartbeats import (
    EdgeCount,
    ErrorRecord,
    HeldErrors,
    LinkCount,
    StreamCount,
    TaskCount,
    WorkerHeartbeat,
    WorkerState,
)
from rainband.records.placement import Assignment, Executor, Placement, Slot, TopologyStatus
from rainband.records.statistics import Statistics
from rainband.runtime.health.verdict import with_health

ID = "wc-1-1700000000"
ONE, TWO = Slot("a", 6700), Slot("a", 6701)
SAVED = CheckpointPart(1, 0, (5,), ())
ROW = TopologyRow("wc", ID, 1, TopologyStatus.ACTIVE, TopologyStatus.ACTIVE, 0.0)


def entry(*slots: Slot, version: int = 1, status: TopologyStatus = TopologyStatus.ACTIVE) -> TopologyEntry:
    """One executor per slot, placed in `version`."""
    executors = [Executor("count", 1, 2), Executor("count", 3, 4)]
    placements = tuple(Placement(e, slot, version) for e, slot in zip(executors, slots, strict=False))
    row = TopologyRow("wc", ID, 1, status, TopologyStatus.ACTIVE, 0.0)
    return TopologyEntry(row, word_count(), Assignment(ID, version, status, placements, {"a": "127.0.0.1"}))


def total(tally: WorkerReports, at: TopologyEntry) -> Statistics:
    tally.observe(at)
    return TopologyStatistics(tally).statistics(at, missing=0, wanted=len(at.slots), uptime_s=1.0)


def spout(acked: int, pending: int = 0, failed: int = 0) -> TaskCount:
    return TaskCount(5, "lines", emitted=acked + pending + failed, acked=acked, failed=failed, pending=pending)


def test_spouts_and_bolts_are_summed_apart() -> None:
    tally = WorkerReports()
    lines = TaskCount(
        5, "lines", 20, 20, executed=30, acked=7, failed=2, timed_out=1, replayed=2, pending=1, complete_s=0.5
    )
    split = TaskCount(6, "split", emitted=40, transferred=80, executed=20, acked=20, errors=3, queued=4, execute_s=0.25)
    acker = TaskCount(9, "__acker", executed=1000)
    tally.hear(ONE, beat(ID, 6700, 1, lines, acker, counters={"second_acks": 2}))
    tally.hear(TWO, beat(ID, 6701, 2, split, counters={"second_acks": 1, "passes": 9}))
    found = total(tally, entry(ONE, TWO))
    assert (found.emitted, found.acked, found.failed, found.pending) == (10, 7, 2, 1)
    assert (found.timed_out, found.replayed) == (1, 2)
    assert (found.executed, found.transferred, found.errors, found.complete_s) == (20, 100, 3, 0.5)
    assert found.counters == {"passes": 9, "second_acks": 3}
    assert (found.workers_running, found.workers_wanted) == (2, 2)
    component = found.components["split"]
    assert (component.emitted, component.executed, component.queued, component.tasks) == (40, 20, 4, 2)
    assert component.execute_s == 0.25
    assert found.components["lines"].executed == 30, "how often it was asked"
    assert set(found.components) == {"lines", "split", "count"}


def test_nothing_is_lost_when_spouts_go_back_to_a_checkpoint_twice_in_a_row() -> None:
    """The second time comes before another checkpoint. Each time the same process goes on with a new incarnation."""
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, TaskCount(5, "lines", acked=10, pending=4, tracked=14), part=SAVED))
    tally.hear(ONE, beat(ID, 6700, 2, TaskCount(5, "lines", pending=9, tracked=9)))
    tally.hear(ONE, beat(ID, 6700, 3, TaskCount(5, "lines", acked=12, tracked=12)))
    found = total(tally, entry(ONE))
    assert (found.emitted, found.acked, found.lost) == (22, 22, 0)


def test_a_worker_whose_old_report_is_repeated_is_stuck() -> None:
    tally = WorkerReports()
    old = beat(ID, 6700, 1, spout(100), host="h", uptime_s=5.0)
    tally.hear(ONE, old, 100.0)
    tally.hear(TWO, beat(ID, 6701, 2, host="h", uptime_s=5.0), 100.0)
    tally.hear(ONE, old, 112.0)
    tally.hear(TWO, beat(ID, 6701, 2, host="h", uptime_s=17.0), 112.0)
    assert tally.silent_s(105.0) == {}
    assert tally.silent_s(112.0) == {"h:6700": 12.0}


@pytest.mark.parametrize("added", ["memory_left_bytes", "blocked_by", "positions"])
def test_what_the_supervisor_adds_does_not_make_an_old_report_fresh(added) -> None:
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, spout(0), host="h", uptime_s=1.0), 96.0)
    old = beat(ID, 6700, 1, spout(100), host="h", uptime_s=5.0)
    rates = []
    for second in range(100, 113):
        value = {second: b""} if added == "positions" else second
        tally.hear(ONE, msgspec.structs.replace(old, **{added: value}), second)
        rates.append(total(tally, entry(ONE)).acked_per_s)
    assert tally.silent_s(112.0) == {"h:6700": 12.0}
    assert (rates[0], rates[-1]) == (25.0, 0.0)
    assert getattr(total(tally, entry(ONE)).workers[0], added) == value


def test_errors_count_before_their_throttled_record_comes() -> None:
    tally, first = WorkerReports(), ErrorRecord("count", 1, "h", 6700, 1.0, "ValueError: 1", cause="ValueError")
    tally.hear(ONE, beat(ID, 6700, 1, errors=(first,), held_errors=(HeldErrors("count", "ValueError", 84, 9.0),)))
    assert [(error.count, error.first_at, error.at) for error in tally.errors()] == [(85, 1.0, 9.0)]
    tally.hear(ONE, beat(ID, 6700, 1, errors=(msgspec.structs.replace(first, at=9.0, count=84),), uptime_s=11.0))
    assert [error.count for error in tally.errors()] == [85]


def test_a_process_that_goes_back_to_a_checkpoint_keeps_its_sums() -> None:
    """Another worker has died. This one keeps its incarnation, but counts from zero."""
    tally = WorkerReports()
    before = TaskCount(5, "lines", acked=10, pending=4, tracked=14, errors=2)
    tally.hear(ONE, beat(ID, 6700, 1, before, part=SAVED, uptime_s=60.0))
    tally.hear(ONE, beat(ID, 6700, 1, TaskCount(5, "lines", acked=3, pending=1, tracked=4), uptime_s=0.5))
    tally.hear(ONE, beat(ID, 6700, 1, TaskCount(5, "lines", acked=5, tracked=5), uptime_s=1.5))
    found = total(tally, entry(ONE))
    assert (found.emitted, found.acked, found.pending, found.lost, found.errors) == (15, 15, 0, 0, 2)
    assert found.restarts == 0


def test_rows_that_a_queue_delivers_again_are_not_lost() -> None:
    plan = word_count()
    queue = msgspec.structs.replace(plan.components["lines"], redelivers=True)
    plan = msgspec.structs.replace(plan, components={**plan.components, "lines": queue})
    tally = KnownTopology(TopologyEntry(ROW, plan), WorkerReports()).reports
    tally.hear(ONE, beat(ID, 6700, 1, TaskCount(5, "lines", acked=92, pending=8, tracked=100)))
    tally.hear(ONE, beat(ID, 6700, 2, TaskCount(5, "lines")))
    statistics = total(tally, entry(ONE))
    assert (statistics.lost, statistics.counters, tally.take_lost()) == (0, {"read_again": 8}, [])


@pytest.mark.parametrize("seeking", [False, True])
def test_roots_that_died_with_their_spout_are_lost_or_read_again(seeking: bool) -> None:
    tally = WorkerReports()
    positions = {5: b"here"} if seeking else {}
    lines = TaskCount(5, "lines", acked=90, failed=2, pending=8, tracked=100)
    tally.hear(ONE, beat(ID, 6700, 1, lines, positions=positions))
    found = total(tally, entry(ONE))
    assert (found.emitted, found.lost, found.counters) == (100, 0, {})
    tally.hear(ONE, beat(ID, 6700, 2, TaskCount(5, "lines", acked=1, pending=3, tracked=4), positions=positions))
    found = total(tally, entry(ONE))
    assert (found.acked, found.pending, found.failed) == (91, 3, 2)
    assert found.emitted == found.acked + found.pending + found.failed + found.lost
    assert (found.lost, found.counters) == ((0, {"read_again": 8}) if seeking else (8, {}))
    assert tally.take_lost() == ([] if seeking else [(ONE, 8)]), "for the log"
    assert tally.take_lost() == []


def test_what_dead_workers_did_stays_and_what_they_had_pending_goes() -> None:
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, spout(100, pending=8)))
    assert total(tally, entry(ONE)).pending == 8
    tally.hear(ONE, beat(ID, 6700, 1, spout(100, pending=8), state=WorkerState.CRASHED, restarts=1))
    found = total(tally, entry(ONE))
    assert (found.acked, found.pending, found.workers_running, found.restarts) == (100, 0, 0, 1)
    tally.hear(ONE, beat(ID, 6700, 2, spout(5, pending=3), restarts=1))
    found = total(tally, entry(ONE))
    assert (found.acked, found.pending, found.workers_running, found.restarts) == (105, 3, 1, 1)


def test_a_late_word_of_a_dead_worker_is_not_counted_again() -> None:
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, spout(100)))
    tally.hear(ONE, beat(ID, 6700, 2, spout(1)))
    tally.hear(ONE, beat(ID, 6700, 1, spout(120)))
    assert total(tally, entry(ONE)).acked == 101


def test_who_speaks_on_after_a_late_word_of_its_predecessor_is_believed() -> None:
    """A new leader hears of the worker that is there first, then what the supervisor before had still on its way."""
    tally = WorkerReports()
    at = entry(ONE, version=2)
    tally.hear(ONE, beat(ID, 6700, 2, spout(10), version=2, counters={"passes": 5}))
    tally.hear(ONE, beat(ID, 6700, 1, spout(100), version=1, counters={"passes": 7}))
    assert not tally.moved(at)
    tally.hear(ONE, beat(ID, 6700, 2, spout(11), version=2, counters={"passes": 6}))
    tally.hear(ONE, beat(ID, 6700, 2, spout(12), version=2, counters={"passes": 8}))
    assert tally.moved(at)
    found = total(tally, at)
    assert (found.acked, found.counters["passes"], found.restarts) == (112, 15, 1)
    tally.hear(ONE, beat(ID, 6700, 1, spout(100), version=1))
    assert tally.moved(at)
    assert total(tally, at).acked == 112


def test_a_supervisor_that_was_restarted_finds_the_same_sums() -> None:
    """It reports nothing until it has found its workers; and it may say CRASHED with no worker behind it."""
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, spout(100)))
    tally.silence([ONE])
    found = total(tally, entry(ONE))
    assert (found.acked, found.workers_running, found.workers) == (100, 0, ())
    tally.hear(ONE, beat(ID, 6700, 0, state=WorkerState.CRASHED, note="cannot localize"))
    assert total(tally, entry(ONE)).workers[0].note == "cannot localize"
    tally.hear(ONE, beat(ID, 6700, 1, spout(110)))
    found = total(tally, entry(ONE))
    assert (found.acked, found.workers_running, found.restarts) == (110, 1, 0)


def test_sums_of_slots_and_tasks_that_were_left_stay() -> None:
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, spout(100), TaskCount(1, "count", executed=7)))
    tally.hear(TWO, beat(ID, 6701, 2, TaskCount(3, "count", executed=5), restarts=2))
    tally.hear(ONE, beat(ID, 6700, 1, spout(101)))
    tally.keep_only({ONE})
    found = total(tally, entry(ONE))
    assert (found.acked, found.executed, found.restarts) == (101, 12, 2)
    assert len(found.workers) == 1


def test_a_process_whose_slot_was_given_up_and_came_back_counts_again_and_once() -> None:
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, spout(acked=3)))
    tally.hear(TWO, beat(ID, 6701, 2, spout(acked=4), counters={"passes": 5}))
    tally.keep_only({ONE})
    tally.hear(TWO, beat(ID, 6701, 2, spout(acked=6), counters={"passes": 9}, version=3))
    found = total(tally, entry(ONE, TWO))
    assert (found.acked, found.counters["passes"]) == (9, 9)
    tally.hear(ONE, beat(ID, 6700, 1, spout(acked=3), version=3))
    assert tally.moved(entry(ONE, TWO, version=3))


def test_running_means_having_opened_what_was_placed_there_last() -> None:
    tally = WorkerReports()
    at = entry(ONE, TWO, version=3)
    tally.hear(ONE, beat(ID, 6700, 1, version=3, state=WorkerState.STARTING))
    tally.hear(TWO, beat(ID, 6701, 2, version=2))
    assert tally.running(at) == 0
    tally.hear(ONE, beat(ID, 6700, 1, version=4))
    tally.hear(TWO, beat(ID, 6701, 2, version=3))
    assert tally.running(at) == 2


def idle(port: int, incarnation: int, executed: int = 0, **fields: object) -> WorkerHeartbeat:
    """A worker with nothing to do. Give `links=` where it is joined to others."""
    return beat(ID, port, incarnation, TaskCount(port - 6699, "count", executed=executed), **fields)  # type: ignore[arg-type]


def link(port: int, peer: int, sent: int, received: int) -> tuple[LinkCount, ...]:
    return (LinkCount(f"127.0.0.1:{port}", peer, sent, received),)


def test_drained_when_all_that_was_sent_was_received() -> None:
    tally = WorkerReports()
    at = entry(ONE, TWO)
    tally.hear(ONE, idle(6700, 1, links=link(6701, 2, 3, 1)))
    assert not total(tally, at).drained
    tally.hear(TWO, idle(6701, 2, links=link(6700, 1, 1, 2)))
    assert not total(tally, at).drained  # one frame is under way
    tally.hear(TWO, idle(6701, 2, links=link(6700, 1, 1, 3)))
    assert total(tally, at).drained
    tally.hear(TWO, idle(6701, 2, idle=False, links=link(6700, 1, 1, 3)))
    assert not total(tally, at).drained


def test_frames_of_another_process_do_not_count() -> None:
    tally = WorkerReports()
    at = entry(ONE, TWO)
    tally.hear(ONE, idle(6700, 1, links=link(6701, 9, 3, 0)))
    tally.hear(TWO, idle(6701, 2, links=link(6700, 1, 0, 3)))
    assert not total(tally, at).drained
    tally.hear(ONE, idle(6700, 1, links=link(6701, 2, 0, 0)))
    tally.hear(TWO, idle(6701, 2, links=link(6700, 1, 0, 0)))
    assert total(tally, at).drained


def test_ticks_that_always_have_something_under_way_do_not_matter_after_as_many_rounds_as_levels() -> None:
    """Worker 1 sends a tuple each time before it reports, so one is always missing at worker 2."""
    tally = WorkerReports()
    at = entry(ONE, TWO)
    levels = at.plan.levels
    rounds = 0
    while not total(tally, at).drained:
        rounds += 1
        assert rounds <= levels
        tally.hear(ONE, idle(6700, 1, links=link(6701, 2, 10 + rounds, 0)))
        tally.hear(TWO, idle(6701, 2, links=link(6700, 1, 0, 9 + rounds)))
    assert rounds == levels


def test_a_worker_that_does_not_receive_what_was_sent_holds_the_rounds_up() -> None:
    tally = WorkerReports()
    at = entry(ONE, TWO)
    for number in range(10):
        tally.hear(ONE, idle(6700, 1, links=link(6701, 2, 10 + number, 0)))
        tally.hear(TWO, idle(6701, 2, links=link(6700, 1, 0, 9)))
        assert not total(tally, at).drained


def test_a_repeated_beat_is_no_second_look() -> None:
    tally = WorkerReports()
    at = entry(ONE, TWO)
    one = idle(6700, 1, links=link(6701, 2, 10, 0))
    two = idle(6701, 2, links=link(6700, 1, 0, 12))
    for _ in range(10):
        tally.hear(ONE, one)
        tally.hear(TWO, two)
        assert not total(tally, at).drained


def test_a_spout_that_goes_on_ends_the_rounds() -> None:
    tally = WorkerReports()
    at = entry(ONE, TWO)
    for number in range(10):
        lines = TaskCount(5, "lines", finished=number % 2 == 0)
        tally.hear(ONE, beat(ID, 6700, 1, lines, idle=True, links=link(6701, 2, 10 + number, 0)))
        tally.hear(TWO, idle(6701, 2, links=link(6700, 1, 0, 9 + number)))
        assert not total(tally, at).drained


def test_one_worker_knows_by_itself() -> None:
    tally = WorkerReports()
    tally.hear(ONE, idle(6700, 1))
    assert total(tally, entry(ONE)).drained
    assert not total(tally, entry(ONE, TWO)).drained
    tally.hear(ONE, idle(6700, 1, state=WorkerState.CRASHED))
    assert not total(tally, entry(ONE)).drained


def test_a_paused_topology_is_quiet_but_not_drained() -> None:
    tally = WorkerReports()
    tally.hear(ONE, beat(ID, 6700, 1, spout(3), idle=True, paused=True))
    assert not total(tally, entry(ONE)).drained
    assert tally.quiet
    tally.hear(ONE, beat(ID, 6700, 1, spout(3), idle=True))
    assert not total(tally, entry(ONE)).drained
    assert not tally.quiet


def test_nothing_is_drained_without_workers() -> None:
    assert not total(WorkerReports(), entry()).drained
    assert total(WorkerReports(), TopologyEntry(ROW, word_count())).status is TopologyStatus.WAITING


def test_a_wait_is_over_when_every_worker_paused_and_has_nothing_pending() -> None:
    at = entry(ONE, TWO, version=2, status=TopologyStatus.KILLED)
    paused = {"version": 2, "paused": True}
    heard = {"a": 0.0}
    cases: list[tuple[list[WorkerHeartbeat], dict[str, float], bool]] = [
        ([idle(6700, 1, **paused), idle(6701, 2, **paused)], heard, True),
        ([idle(6700, 1, **paused), idle(6701, 2, **paused)], {}, False),
        ([idle(6700, 1, **paused), idle(6701, 2, version=1, paused=True)], heard, False),
        ([idle(6700, 1, **paused), idle(6701, 2, version=2)], heard, False),
        ([idle(6700, 1, **paused), idle(6701, 2, pending=1, **paused)], heard, False),
        ([idle(6700, 1, **paused), idle(6701, 2, state=WorkerState.CRASHED)], heard, True),
        ([idle(6700, 1, **paused), idle(6701, 2, state=WorkerState.STARTING)], heard, False),
        ([idle(6700, 1, **paused), idle(6701, 2, state=WorkerState.STARTING, **paused)], heard, False),
        ([idle(6700, 1, **paused)], heard, False),
        ([idle(6700, 1, **paused)], {"a": 3.0}, True),
        ([], {"a": 2.9}, False),
        ([], {"a": 3.0}, True),
    ]
    for beats, heard_s, over in cases:
        tally = WorkerReports()
        for one in beats:
            tally.hear(Slot("a", one.port), one)
        assert paused_and_empty(tally, at, heard_s) == over, (beats, heard_s)


def errors_of(component: str, count: int) -> tuple[ErrorRecord, ...]:
    return tuple(ErrorRecord(component, 6, "h", 1, float(n), "E", "Traceback ...") for n in range(count))


def test_a_beat_is_kept_without_its_errors() -> None:
    tally = WorkerReports()
    at = entry(ONE)
    for _ in range(2):  # the supervisor says it again when it did not hear that Nimbus has it
        tally.hear(ONE, beat(ID, 6700, 1, errors=errors_of("split", 1)))
    assert tally.errors() == errors_of("split", 1)
    assert [worker.errors for worker in total(tally, at).workers] == [()]


def test_latencies_are_those_of_the_last_seconds() -> None:
    tally = WorkerReports()
    at = entry(ONE)
    slow, quick = bucket_of(1.0), bucket_of(0.001)
    for second in range(30):
        buckets = {slow: 10, quick: second} if second else {slow: 10}
        lines = TaskCount(5, "lines", acked=sum(buckets.values()), latency=buckets)
        tally.hear(ONE, beat(ID, 6700, 1, lines, uptime_s=float(second)))
    found = total(tally, at)
    assert 5 <= found.window_s <= 10
    assert found.latency.count == found.window_s
    assert found.latency.p99_s == pytest.approx(0.001, rel=0.02)
    assert found.components["lines"].latency == found.latency


def test_metrics_of_the_user_go_on_over_restarts() -> None:
    tally = WorkerReports()
    price = bucket_of(10.0)
    first = TaskCount(1, "count", counters={"orders": 5}, gauges={"load": 0.9}, histograms={"price": {price: 5}})
    second = TaskCount(1, "count", counters={"orders": 2}, gauges={"load": 0.1}, histograms={"price": {price: 2}})
    tally.hear(ONE, beat(ID, 6700, 1, first))
    tally.hear(ONE, beat(ID, 6700, 2, second))
    count = total(tally, entry(ONE)).components["count"]
    assert (count.counters, count.gauges) == ({"orders": 7}, {"load": {1: 0.1}})
    assert count.histograms["price"].count == 7
    assert count.histograms["price"].p50 == pytest.approx(10.0, rel=0.02)


def test_streams_and_subscriptions_go_on_over_restarts() -> None:
    tally = WorkerReports()
    streams, edges = (StreamCount("split", "default", 10, 20),), (EdgeCount("split", "default", "count", 0.5, 20),)
    for incarnation in (1, 2):
        tally.hear(ONE, beat(ID, 6700, incarnation, streams=streams, edges=edges))
    found = total(tally, entry(ONE))
    assert found.streams == (StreamCount("split", "default", 20, 40),)
    assert [(edge.target, edge.tuples) for edge in found.edges] == [("count", 40)]


def test_rates_and_shares_of_the_time_are_those_of_the_last_seconds() -> None:
    """Until second 20 the task was idle; since then it takes 100 tuples a second and half of the time for it."""
    tally = WorkerReports()
    for second in range(41):
        late = max(0, second - 20)
        count = TaskCount(1, "count", executed=100 * late, execute_s=0.5 * late, blocked_s=0.25 * late)
        edges = (EdgeCount("split", "default", "count", 0.25 * late, 100 * late),)
        split = TaskCount(6, "split", emitted=100 * late)
        tally.hear(ONE, beat(ID, 6700, 1, count, split, edges=edges, uptime_s=float(second)))
    found = total(tally, entry(ONE))
    task = found.tasks[0]
    assert (task.task, task.host, task.port) == (1, "127.0.0.1", 6700)
    assert (task.executed, task.executed_per_s, task.busy, task.blocked) == (2000, 100.0, 0.5, 0.25)
    assert (found.executed_per_s, found.components["split"].emitted_per_s) == (100.0, 100.0)
    assert (found.edges[0].tuples_per_s, found.edges[0].blocked) == (100.0, 0.25)


def test_untracked_rows_have_a_rate_of_their_own() -> None:
    tally = WorkerReports()
    for second in range(21):
        lines = TaskCount(5, "lines", emitted=30 * second, tracked=10 * second, untracked=20 * second)
        tally.hear(ONE, beat(ID, 6700, 1, lines, uptime_s=float(second)))
    found = total(tally, entry(ONE))
    assert (found.emitted_per_s, found.untracked_per_s, found.untracked) == (10.0, 20.0, 400)


def test_the_lag_of_sources_that_say_it() -> None:
    tally = WorkerReports()
    assert total(tally, entry(ONE)).lag is None
    tally.hear(ONE, beat(ID, 6700, 1, TaskCount(5, "lines", gauges={"lag": 1200.0})))
    found = total(tally, entry(ONE))
    assert (found.lag, found.components["lines"].lag, found.components["count"].lag) == (1200, 1200, None)


@pytest.mark.parametrize(("incarnation", "acked"), [(2, 130), (3, 150)], ids=["worker lives", "worker is new"])
def test_a_restarted_nimbus_counts_on(tmp_path, incarnation, acked):
    before, after, store = WorkerReports(), WorkerReports(), HistoryStore(tmp_path)
    before.hear(ONE, beat(ID, 6700, 1, spout(100)))
    before.hear(ONE, beat(ID, 6700, 2, spout(20, pending=5)))
    store.save_totals({ID: TopologyStatistics(before).saved()})
    TopologyStatistics(after).continue_from(store.totals()[ID], {ONE}, 0.0)
    store.close()
    after.hear(ONE, beat(ID, 6700, incarnation, spout(30)))
    found = total(after, entry(ONE))
    assert (found.acked, found.lost) == (acked, 0)


def test_totals_survive_a_restart_of_nimbus_after_several_worker_restarts(tmp_path):
    reports, store = WorkerReports(), HistoryStore(tmp_path)
    for incarnation in 1, 2, 3:
        reports.hear(ONE, beat(ID, 6700, incarnation, spout(100)))
    store.save_totals({ID: TopologyStatistics(reports).saved()})
    assert store.totals()[ID].tasks[0].acked == 200
    store.close()


def test_totals_of_0_6_0_are_read_and_a_damaged_record_costs_only_its_topology(tmp_path):
    store = HistoryStore(tmp_path)
    summed_flag = {"task": 5, "component": "lines", "acked": 1000, "awaits_end": 2}
    store.save_totals({"old": {"tasks": [summed_flag]}, "damaged": {"tasks": [{"task": "x"}]}, "garbage": 7})
    totals = store.totals()
    store.close()
    assert {name: saved.tasks for name, saved in totals.items()} == {"old": (TaskCount(5, "lines", acked=1000),)}
    assert "cannot read the saved history of" in store.trouble


@pytest.mark.parametrize(("pending_from_s", "kinds"), [(10, ["no_checkpoint"]), (95, [])])
def test_a_checkpoint_is_overdue_only_if_rows_have_waited_for_it(pending_from_s, kinds):
    reports = WorkerReports()
    for second in range(0, 100, 5):
        reports.hear(ONE, beat(ID, 6700, 1, spout(7, pending=int(second >= pending_from_s)), uptime_s=second))
    now = with_health(
        total(reports, entry(ONE)), TopologyStatistics(reports).lately(0.0), has_state=True, overdue_s=90.0
    )
    assert [finding.kind for finding in now.health.findings] == kinds


def test_a_worker_that_its_supervisor_cannot_start_is_a_failure():
    reports = WorkerReports()
    reports.hear(ONE, WorkerHeartbeat(ID, 6700, 0, 0, 0, WorkerState.CRASHED, host="a", note="the disk is full"))
    (found,) = with_health(total(reports, entry(ONE)), TopologyStatistics(reports).lately(0.0)).health.findings
    assert (found.verdict, found.text) == ("failing", "The worker on a:6700 cannot start: the disk is full.")
