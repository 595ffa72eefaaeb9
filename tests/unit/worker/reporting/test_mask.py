"""The values of masked fields are in nothing that a worker reports."""

import asyncio
import logging
from dataclasses import dataclass

import pytest

from kit.reading import keeping
from rainband import LocalCluster, Spout, State, StatefulBolt, TopologyBuilder, Tumbling, UsageError
from rainband.sources import FileSpout, IterableSpout
from rainband.streams import StreamBuilder
from rainband.worker.reporting.mask import Mask

CARD = "4111-1111-1111-1111"
CONFIG = {"topology.tap.mask": ["card"], "topology.debug": True}


@dataclass
class Payment:
    card: int
    shop: str


class Pay(StatefulBolt):
    max_retries = 0
    total = State(0)

    def execute(self, tup):
        self.total += int(tup["card"])


def bolt_fails(folder):
    builder = TopologyBuilder("pay", config=CONFIG)
    builder.set_spout("rows", IterableSpout([(CARD, "north")] * 30, outputs=["card", "shop"]))
    builder.set_bolt("pay", Pay()).fields_grouping("rows", ["card"])
    return builder.create_topology()


def record_is_bad(folder):
    (folder / "a.csv").write_text("card,shop\n" + f"{CARD},north\n" * 30)
    return keeping(FileSpout(folder / "a.csv", of=Payment), config=CONFIG)


def time_is_bad(folder):
    return keeping(IterableSpout([(CARD,)], outputs=["card"], event_time="card"), config=CONFIG)


def stream_fails(folder):
    builder = StreamBuilder("pay", config=CONFIG)
    builder.source([{"card": CARD, "cents": "many"}]).key_by("card").sum("cents")
    return builder.create_topology()


@pytest.mark.parametrize("make", [bolt_fails, record_is_bad, time_is_bad, stream_fails])
def test_errors_statistics_and_the_log_hide_a_masked_value(make, tmp_path, caplog):
    with caplog.at_level(logging.INFO, "rainband.worker"), LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(make(tmp_path))
        cluster.advance(3)
        errors, statistics = running.errors(), running.statistics()
    assert "***" in str(errors)
    assert CARD not in f"{errors} {statistics} {caplog.text}"
    assert ("shop='north'" in str(errors)) == (make is bolt_fails)


def test_hot_keys_keep_their_shares(tmp_path):
    mask = Mask(["card"], bolt_fails(tmp_path).plan)
    assert mask.hot_keys({CARD: 0.6, "other": 0.3}, "pay") == {"***": 0.6, "*** 2": 0.3}
    assert mask.hot_keys({"north": 0.6}, "rows") == {"north": 0.6}


class Fails(StatefulBolt):
    def execute(self, tup):
        fail(tup)


class Counts(StatefulBolt):
    count = State(0)

    def execute(self, tup):
        self.count += 1


class Payments(Spout):
    outputs = ("card", "cents")

    async def next_tuple(self):
        await asyncio.sleep(0.1)
        self.emit([CARD, 987], message_id=None)


def fail(element):
    raise ValueError("bad element")


def payments(masked):
    builder = StreamBuilder("pay", config={"topology.tap.mask": masked}, parallelism=1)
    spout = IterableSpout([(CARD, "north", 987, 1.0)], outputs=["card", "shop", "cents", "at"], event_time="at")
    return builder.source(spout)


def letters_of(rows):
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        running = cluster.submit(rows.builder.create_topology())
        cluster.advance(8)
        return [letter.values for letter in running.dead_letters().letters]


@pytest.mark.parametrize(
    "steps",
    [
        lambda rows: rows.key_by("card").sum("shop"),
        lambda rows: rows.key_by("shop", "card").sum("shop"),
        lambda rows: rows.key_by(lambda row: row["card"]).sum("shop"),
        lambda rows: rows.key_by(lambda row: row["card"]).to("fails", Fails()),
        lambda rows: rows.key_by("card").window(Tumbling(10), lateness_s=0).count().to("fails", Fails()),
        lambda rows: rows.key_by("card").window(Tumbling(10), lateness_s=0).count().map(fail),
        lambda rows: rows.key_by("card").count().map(fail).key_by(len).count(name="lengths"),
    ],
    ids=["field", "two fields", "function", "keyed bolt", "result of a window", "window", "between keyed steps"],
)
def test_dead_letters_hide_a_key_that_may_come_from_a_masked_field(steps):
    steps(rows := payments(["card"]))
    (values,) = letters_of(rows)
    assert values["key"] == "***"
    assert CARD not in str(values)


def test_dead_letters_hide_the_key_in_a_pair():
    async def notify(pair):
        fail(pair)

    rows = payments(["card"])
    rows.key_by("card").count().map(notify)
    assert letters_of(rows) == [{"value": ["***", 1]}]


def test_dead_letters_show_a_key_from_another_field():
    rows = payments(["card"])
    rows.key_by("shop").sum("shop")
    assert [values["key"] for values in letters_of(rows)] == ["north"]


@pytest.mark.parametrize(
    ("steps", "key"),
    [
        (lambda rows: rows.key_by("shop", "card").count(name="kept"), ("***",)),
        (lambda rows: rows.key_by("shop", "card").to("kept", Counts()), ("north", "***")),
        (lambda rows: rows.key_by("shop", "cents").count(name="kept"), (("north", 987),)),
    ],
)
def test_a_scan_hides_a_key_of_several_fields_if_one_is_masked(steps, key):
    steps(rows := payments(["card"]))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(rows.builder.create_topology())
        running.wait_drained(60)
        assert list(dict(running.scan("kept"))) == [key]


def test_a_tap_hides_the_key_and_the_number_for_an_aggregate():
    builder = StreamBuilder("pay", config={"topology.tap.mask": ["card", "cents"]}, parallelism=1)
    rows = Payments()
    builder.source(rows).key_by("card", name="keys").sum("cents", updates="latest")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        assert [tup.values for tup in running.tap("keys", emitted=True, count=1)] == [{"key": "***", "partial": "***"}]
        with pytest.raises(UsageError, match="masked"):
            running.tap("keys", emitted=True, where='key > "4"')
