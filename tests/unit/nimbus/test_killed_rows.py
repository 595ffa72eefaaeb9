"""What a kill states when a checkpoint is complete, but no heartbeat has shown that its batch was written."""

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


@pytest.mark.parametrize(("complete", "counts"), [(6, (157, 0)), (7, (102, 55))])
def test_a_batch_that_was_due_is_in_doubt(complete, counts):
    builder = TopologyBuilder("shop")
    builder.set_spout("orders", Queue(), config={"topology.spout.ack": "saved"})
    builder.set_bolt("ledger", Ledger()).shuffle_grouping("orders")
    entry = SimpleNamespace(plan=builder.create_topology().plan, slots=["slot"])
    heartbeat = SimpleNamespace(
        state=WorkerState.RUNNING,
        tasks=["orders", "ledger"],
        early_spouts=("orders",),
        unfinished_rows={"ledger": 157},
        next_batches=[NextBatch("ledger", checkpoint=7, rows=55)],
    )
    reports = SimpleNamespace(beat=lambda slot: heartbeat)
    dropped = count_dropped(reports, entry, SimpleNamespace(number=complete))
    assert (dropped, count_in_doubt(reports, entry, dropped)) == counts


def test_rows_in_doubt_are_stated_with_and_without_dropped_rows():
    assert "last write" not in describe_killed_rows(102, 0)
    assert describe_killed_rows(102, 55).startswith("up to 102 confirmed rows were dropped")
    assert "A last write of another 55 rows was due" in describe_killed_rows(102, 55)
    assert describe_killed_rows(0, 1) == "a last write of 1 row was due, and is lost unless it had finished"
