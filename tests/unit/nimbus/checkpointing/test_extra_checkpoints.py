"""A pause takes one extra checkpoint, once its queues are empty or its wait ends. The clock is virtual."""

import asyncio
import dataclasses
from itertools import accumulate, islice, pairwise
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kit.clusters import word_count
from kit.parts import ReliableNumbers
from rainband import LocalCluster, Sink, State, StatefulBolt, TopologyBuilder
from rainband.client.savepoints import POLL_MAX_S, poll_intervals, read_savepoint
from rainband.nimbus.checkpointing.extra_checkpoints import ExtraCheckpoints, has_input
from rainband.records.heartbeats import TaskCount

ROW_S = 0.25
ROWS = 10


class Slow(StatefulBolt):
    outputs = ("n",)
    rows = State(0)

    async def execute(self, tup):
        await asyncio.sleep(ROW_S)
        self.rows += 1
        self.emit([self.rows])


class Discard(Sink):
    def write(self, tups, batch):
        pass


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        yield cluster


def submit_backlog(cluster, rows=ROWS):
    builder = TopologyBuilder("job", config={"topology.workers": 2, "topology.checkpoint.interval.secs": 60})
    builder.set_spout("numbers", ReliableNumbers(rows))
    builder.set_bolt("slow", Slow()).global_grouping("numbers")
    builder.set_bolt("sink", Discard()).global_grouping("slow")
    running = cluster.submit(builder.create_topology())
    cluster.advance(0.1)
    return running


def take_savepoint(cluster, running, path, **options):
    began = cluster.now
    number = running.statistics().checkpoints.completed
    running.savepoint(path / "savepoint", **options)
    savepoint = read_savepoint(path / "savepoint")
    in_flight = sum(part.under_way for part in savepoint.parts)
    return SimpleNamespace(checkpoints=savepoint.number - number, in_flight=in_flight, seconds=cluster.now - began)


@pytest.mark.parametrize("rows", [1, ROWS])
def test_the_extra_checkpoint_follows_the_last_queued_row(cluster, tmp_path, rows):
    pause = take_savepoint(cluster, submit_backlog(cluster, rows), tmp_path)
    assert (pause.checkpoints, pause.in_flight) == (2, 0)
    assert pause.seconds < rows * ROW_S + 0.5


def test_the_extra_checkpoint_is_taken_when_the_wait_ends(cluster, tmp_path):
    pause = take_savepoint(cluster, submit_backlog(cluster), tmp_path, wait_s=4 * ROW_S)
    assert (pause.checkpoints, pause.in_flight) == (2, ROWS - 4)


def test_the_first_checkpoint_is_chosen_if_no_extra_one_completes(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(ExtraCheckpoints, "is_due", lambda *_: False)
    pause = take_savepoint(cluster, submit_backlog(cluster), tmp_path, wait_s=ROW_S)
    assert (pause.checkpoints, pause.in_flight) == (1, ROWS)


@pytest.mark.slow
def test_extra_checkpoints_back_off_while_queues_only_seem_empty(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(ExtraCheckpoints, "_are_queues_empty", lambda *_: True)
    pause = take_savepoint(cluster, submit_backlog(cluster), tmp_path)
    assert (pause.checkpoints, pause.in_flight) == (7, 0)


@pytest.mark.parametrize("change", [{"workers": 1}, {"parallelism": {"sink": 2}}], ids=["workers", "tasks"])
def test_a_rebalance_does_not_wait_for_the_interval(cluster, change):
    running = submit_backlog(cluster, rows=2)
    began = cluster.now
    running.rebalance(**change)
    assert cluster.now - began < 2 * ROW_S + 1


def test_the_polls_of_a_client_add_little_to_a_pause():
    intervals = list(islice(poll_intervals(), 100))
    assert all(later <= 1.1 * earlier + 0.01 for earlier, later in pairwise(accumulate(intervals)))
    assert intervals[-1] == POLL_MAX_S


@pytest.mark.parametrize("field", ["queued", "retrying", "call_age_s"])
def test_a_bolt_has_input_while_a_tuple_waits_or_runs(field):
    entry = SimpleNamespace(plan=word_count())
    names = ["lines", "count", "unknown"]
    assert [name for name in names if has_input(entry, TaskCount(1, name, **{field: 1}))] == ["count"]


def test_a_heartbeat_from_before_the_last_request_does_not_show_empty_queues(cluster):
    submit_backlog(cluster, rows=0).wait_drained(120)
    known = cluster.do(lambda engine: engine.nimbus._topologies.find("job"))
    assignment = known.entry.assignment
    requested = dataclasses.replace(known.entry, assignment=replace(assignment, version=assignment.version + 1))
    extra = ExtraCheckpoints()
    extra.passed_over = 1
    assert extra.is_due(known.entry, known.reports, wait_ends_at=9.0, now=0.0)
    assert not extra.is_due(requested, known.reports, wait_ends_at=9.0, now=0.0)
