"""What a kill states when the last checkpoint is newer than what the heartbeats show."""

from types import SimpleNamespace

import pytest

from rainband import Sink, Spout, TopologyBuilder
from rainband.nimbus.deploys.pauses import count_dropped, count_in_doubt
from rainband.records.heartbeats import NextBatch, WorkerState
from rainband.topology.confirmed_rows import describe_killed_rows


class Queue(Spout):
    outputs = ("n",)

    def next_tuple(self):
        pass

    def ack(self, message_id):
        pass


class Ledger(Sink):
    def write(self, tups, batch):
        pass


def count(checkpoint_number, saved_rows, **heartbeat_fields):
    """Return the dropped rows and those in doubt, for one worker whose heartbeat follows snapshot 7."""
    builder = TopologyBuilder("shop")
    builder.set_spout("orders", Queue(), config={"topology.spout.ack": "saved"})
    builder.set_bolt("ledger", Ledger()).shuffle_grouping("orders")
    entry = SimpleNamespace(plan=builder.create_topology().plan, slots=["slot"])
    worker = {"tasks": ["orders", "ledger"], "early_spouts": ("orders",)}
    heartbeat = SimpleNamespace(state=WorkerState.RUNNING, last_snapshot=7, **worker, **heartbeat_fields)
    part = SimpleNamespace(unfinished_rows={"ledger": saved_rows}, **worker)
    reports = SimpleNamespace(beat=lambda slot: heartbeat)
    dropped = count_dropped(reports, entry, SimpleNamespace(number=checkpoint_number, parts=[part]))
    return dropped, count_in_doubt(reports, entry, dropped)


@pytest.mark.parametrize(("complete", "counts"), [(6, (157, 0)), (7, (102, 55))])
def test_a_batch_that_was_due_is_in_doubt(complete, counts):
    batches = [NextBatch("ledger", checkpoint=7, rows=55)]
    assert count(complete, saved_rows=0, unfinished_rows={"ledger": 157}, next_batches=batches) == counts


@pytest.mark.parametrize(("complete", "dropped"), [(7, 0), (8, 500)])
def test_the_rows_of_a_checkpoint_count_unless_a_later_heartbeat_shows_them_finished(complete, dropped):
    assert count(complete, saved_rows=500, unfinished_rows={}, next_batches=[]) == (dropped, 0)


def test_rows_in_doubt_are_stated_with_and_without_dropped_rows():
    assert "last write" not in describe_killed_rows(102, 0)
    assert describe_killed_rows(102, 55).startswith("up to 102 confirmed rows were dropped")
    assert "A last write of another 55 rows was due" in describe_killed_rows(102, 55)
    assert describe_killed_rows(0, 1) == "a last write of 1 row was due, and is lost unless it had finished"
