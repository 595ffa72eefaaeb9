"""A dict with the fields of its stream is emitted like the list of its values."""

import logging
from collections import defaultdict

import pytest

from rainband import (
    Bolt,
    EmitRefused,
    FailTuple,
    LocalCluster,
    ManualBolt,
    ReliableSpout,
    StatefulBolt,
    TopologyBuilder,
    complete_topology,
    run_bolt,
)

FIELDS = ("item", "cents")
TEA = {"cents": 300, "item": "tea"}


class Plain(Bolt):
    outputs = FIELDS

    def __init__(self, row):
        self.row = row

    def execute(self, tup):
        self.emit(self.row)
        self.emit_many([self.row, ["jam", 400]])


class Stateful(Plain, StatefulBolt):
    pass


class Awaiting(Plain):
    async def execute(self, tup):
        super().execute(tup)


class Manual(Plain, ManualBolt):
    def execute(self, tup):
        self.emit(self.row, anchors=tup)
        self.emit_many([self.row, ["jam", 400]], anchors=tup)
        self.ack(tup)


class Prices(ReliableSpout):
    outputs = FIELDS
    retry_delay_s = 0.01

    def __init__(self, row):
        self.row = row

    def next_tuple(self):
        self.finish()
        row = dict(self.row)
        self.emit(row, message_id=1)
        row.clear()


class AwaitingPrices(Prices):
    async def next_tuple(self):
        super().next_tuple()


class FailsOnce(Bolt):
    outputs = FIELDS
    has_failed = False

    def execute(self, tup):
        if not self.has_failed:
            self.has_failed = True
            raise FailTuple("not yet")
        self.emit(dict(tup))


def shop(spout, bolt, config=None):
    builder = TopologyBuilder("shop", config)
    builder.set_spout("prices", spout)
    builder.set_bolt("bolt", bolt).global_grouping("prices")
    return builder.create_topology()


@pytest.mark.parametrize("kind", [Plain, Stateful, Awaiting, Manual])
def test_each_kind_of_bolt_emits_dicts(kind):
    assert run_bolt(kind(TEA), [[1]]) == [("tea", 300), ("tea", 300), ("jam", 400)]


@pytest.mark.parametrize("kind", [Prices, AwaitingPrices])
def test_a_spout_replays_the_values_that_it_has_emitted(kind):
    assert complete_topology(shop(kind(TEA), FailsOnce())).emitted("bolt") == [("tea", 300)]


def test_the_debug_log_shows_the_values_without_a_test_kit(caplog):
    caplog.set_level(logging.INFO, "rainband.worker")
    topology = shop(Prices(TEA), FailsOnce(), {"topology.debug": True})
    with LocalCluster(virtual_clock=True, record=False, check_values=False) as cluster:
        cluster.submit(topology).wait_drained(10)
    emits = [line for line in caplog.messages if "emitted on stream default" in line]
    assert len(emits) == 3
    assert all(line.endswith("('tea', 300)") for line in emits)


def test_a_dict_with_a_bad_value_is_dead_lettered_by_field():
    spout = Prices(TEA)
    spout.event_time = "item"
    builder = TopologyBuilder("shop")
    builder.set_spout("prices", spout)
    bolt = Stateful(TEA)
    bolt.in_order = True
    bolt.lateness_s = 0
    builder.set_bolt("bolt", bolt).global_grouping("prices")
    with LocalCluster(virtual_clock=True, record=False, check_values=False) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_until(lambda now: now.dead_letters, 10)
        assert [letter.values for letter in running.dead_letters().letters] == [TEA]


@pytest.mark.parametrize(
    ("row", "message"),
    [
        ({"item": "tea"}, "lacks ['cents']. Give it exactly the fields ['item', 'cents']"),
        ({**TEA, 7: "x"}, "has the unknown key [7]"),
        ({"item": "tea", "cent": 3}, "Did you mean 'cents' instead of 'cent'?"),
        (defaultdict(int, item="tea", price=3), "lacks ['cents'], and has the unknown key ['price']"),
    ],
)
def test_a_missing_or_unknown_field_is_named(row, message):
    with pytest.raises(EmitRefused) as raised:
        run_bolt(Plain(row), [[1]])
    assert message in str(raised.value)


@pytest.mark.parametrize(
    ("row", "message"),
    [({"item": "tea"}, "lacks ['cents']"), ({**TEA, "tip": 1}, "unknown key ['tip']"), ({}, "lacks ['item', 'cents']")],
)
def test_a_wrong_dict_is_refused_without_a_test_kit_too(row, message):
    with LocalCluster(virtual_clock=True, record=False, check_values=False) as cluster:
        running = cluster.submit(shop(Prices(TEA), Plain(row)))
        cluster.pause(2)
        assert any(message in error.error for error in running.errors())


def test_one_dict_in_emit_many_is_explained():
    class Many(Plain):
        def execute(self, tup):
            self.emit_many(self.row)

    with pytest.raises(EmitRefused, match="For one dict, use emit"):
        run_bolt(Many(TEA), [[1]])
