"""Components for Storm may emit what Storm accepts, and hear of a mistake once."""

import pytest

from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.sources import IterableSpout
from rainband.storm.foreign import ForeignBolt


class TooMany(ForeignBolt):
    outputs = ("word",)

    def execute(self, tup):
        tup_id = self.hold(tup)
        self.send([1, 2], "default", [tup_id], None)
        self.send([1], "default", [tup_id], None)
        self.ack_id(tup_id)

    def prepare(self, context):
        super().prepare(context)
        self.mailbox = context.mailbox()


class Read(Bolt):
    def execute(self, tup):
        pass


@pytest.mark.slow
@pytest.mark.parametrize("is_read", [False, True])
def test_values_are_counted_only_on_streams_with_subscribers(is_read):
    builder = TopologyBuilder("widths")
    builder.set_spout("rows", IterableSpout(["a"]))
    builder.set_bolt("wide", TooMany()).shuffle_grouping("rows")
    if is_read:
        builder.set_bolt("read", Read()).shuffle_grouping("wide")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(2)
        errors = str(running.errors())
        assert ("emitted 2 values" in errors, "anchored" in errors) == (is_read, False)
        assert running.statistics().acked == (not is_read)
