"""A local run rounds as a cluster does."""

import decimal

import pytest

from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.sources import IterableSpout


class Round(Bolt):
    def execute(self, tup):
        self.price = str(round(decimal.Decimal(tup[0]), 2))


class AsyncRound(Round):
    async def execute(self, tup):
        super().execute(tup)


class BlockingRound(Round):
    blocking = True

    def prepare(self, context):
        decimal.getcontext().rounding = decimal.ROUND_HALF_UP


@pytest.mark.parametrize("kind", [Round, AsyncRound, BlockingRound])
def test_the_rounding_of_the_program_applies(kind):
    builder = TopologyBuilder("prices")
    builder.set_spout("prices", IterableSpout(["2.665"]))
    builder.set_bolt("round", kind()).shuffle_grouping("prices")
    with LocalCluster() as cluster, decimal.localcontext(rounding=decimal.ROUND_HALF_UP):
        running = cluster.submit(builder.create_topology())
        running.wait_drained(60)
        assert running.instances("round")[0].price == "2.67"
