"""Deleting one row of a price history brings back the one before, in every kind of as-of join."""

from datetime import UTC, datetime
from random import Random

import pytest

from kit.restless import restless
from rainband import AsofJoinBolt, TopologyBuilder, drive_topology
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout, PostgresChanges
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.topology.traits import stateful

SCRIPT = """
    CREATE TABLE prices (item TEXT, since TIMESTAMPTZ, cents INT, PRIMARY KEY (item, since),
      WATERMARK FOR since AS since) WITH (connector = 'postgres-changes', secret = 'shop');
    CREATE TABLE orders (id INT, item TEXT, placed TIMESTAMPTZ, WATERMARK FOR placed AS placed)
    WITH (connector = 'kafka', servers = '127.0.0.1:1');
    SELECT id, cents FROM orders o ASOF LEFT JOIN prices p ON o.item = p.item AND placed >= since"""


class Priced(AsofJoinBolt):
    outputs = ("id", "cents")
    table = "prices"
    delete_if = {"op": "delete"}
    lateness_s = 0

    def match(self, order, price):
        self.emit([order["id"], price and price["cents"]])


def make_spouts():
    prices = PostgresChanges("prices", secret="shop", outputs=["item", "since", "cents"], event_time="since")
    return prices, KafkaSpout("orders", servers="127.0.0.1:1", outputs=["id", "item", "placed"], event_time="placed")


def build_with_bolt():
    builder = TopologyBuilder("shop")
    for name, spout in zip(("prices", "orders"), make_spouts(), strict=True):
        builder.set_spout(name, spout)
    builder.set_bolt("priced", Priced()).fields_grouping("orders", ["item"]).fields_grouping("prices", ["item"])
    builder.set_bolt("out", PrintSink()).global_grouping("priced")
    return builder.create_topology()


def build_stream(shares_steps=False):
    builder = StreamBuilder("shop")
    prices, orders = make_spouts()
    rows = builder.source(prices, name="prices").map(dict)
    if shares_steps:
        rows.to("audit", len)
    pairs = builder.source(orders, name="orders").key_by("item").asof_join(rows.key_by("item"), lateness_s=0)
    pairs.map(lambda pair: {"id": pair.left["id"], "cents": pair.right and pair.right["cents"]}).write(PrintSink())
    return builder.create_topology()


STEPS = {"bolt": build_with_bolt, "stream": build_stream, "shared steps": lambda: build_stream(shares_steps=True)}
JOINS = {**STEPS, "sql": lambda: Query(SCRIPT).topology(show=PrintSink())}


def at(hour):
    return datetime.fromtimestamp(3600 * hour, UTC)


def change(job, op, hour, cents=None, item="tea"):
    job.send("prices", {"item": item, "since": at(hour), "cents": cents, "op": op})


def order(job, *hours):
    job.send("orders", *[{"id": hour, "item": "tea", "placed": at(hour)} for hour in hours])


def advance_to(job, hour):
    change(job, "insert", hour, 0, item="clock")  # in SQL, a deletion takes effect at its table's newest time
    job.advance_watermark("orders", at(hour))
    job.advance(2)


def find_prices(job):
    advance_to(job, 1000)
    return [row["cents"] for row in sorted(job.written(), key=lambda row: row["id"])]


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "join"), list(enumerate(JOINS)))
def test_each_order_gets_the_newest_version_that_is_left(seed, join):
    dice = Random(seed)
    hours = []
    expected = []
    with restless(seed), drive_topology(JOINS[join]()) as job:
        for start in range(10, 130, 10):
            for hour in range(start, start + dice.randint(1, 4)):
                if hours and dice.random() < 0.5:
                    change(job, "delete", hours.pop(dice.randrange(len(hours))))
                else:
                    hours.append(hour)
                    change(job, "insert", hour, cents=hour)
            order(job, start + 5)
            expected.append(max(hours, default=None))
            advance_to(job, start + 6)
            if start == 70:
                job.kill_worker()
        assert find_prices(job) == expected


@pytest.mark.parametrize("join", STEPS)
def test_a_deletion_does_not_wait_for_a_later_version(join):
    with drive_topology(JOINS[join]()) as job:
        for hour in (10, 20, 40):
            change(job, "snapshot", hour, cents=hour)
        change(job, "delete", 20)
        order(job, 30, 50)
        assert find_prices(job) == [10, 40]


@pytest.mark.parametrize("join", STEPS)
def test_an_expired_version_comes_back_as_it_was_corrected(join):
    with drive_topology(JOINS[join]()) as job:
        for hour in (10, 20):
            change(job, "insert", hour, cents=hour)
        advance_to(job, 25)
        change(job, "update", 10, cents=11)
        change(job, "delete", 20)
        order(job, 30)
        assert find_prices(job) == [11]


@pytest.mark.parametrize("join", STEPS)
def test_a_row_that_an_update_has_replaced_does_not_come_back(join):
    with drive_topology(JOINS[join]()) as job:
        change(job, "insert", 10, cents=10)
        change(job, "update", 20, cents=20)
        change(job, "delete", 20)
        order(job, 15, 30)
        assert find_prices(job) == [10, None]


def test_a_truncate_removes_all_versions():
    with drive_topology(build_stream()) as job:
        for hour in (10, 20):
            change(job, "insert", hour, cents=hour)
        change(job, "truncate", 25, item=None)
        change(job, "insert", 30, cents=30)
        change(job, "delete", 30)
        order(job, 22, 40)
        assert find_prices(job) == [20, None]


@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 8}], ids=["in memory", "on disk"])
def test_a_stored_plan_without_versions_runs_and_can_be_replaced_both_ways(config, monkeypatch):
    def omit_versions(describe):
        return lambda bolt: {name: value for name, value in describe(bolt).items() if name != "_versions"}

    with monkeypatch.context() as patch:
        for name in ("states_of", "state_kinds_of"):
            patch.setattr(stateful, name, omit_versions(getattr(stateful, name)))
        stored = build_with_bolt().with_config(config)
        with drive_topology(stored) as job:
            for hour in (10, 20):
                change(job, "insert", hour, cents=hour)
            advance_to(job, 25)
            job.kill_worker()
            patch.undo()
            job.deploy(build_with_bolt().with_config(config))
            change(job, "insert", 30, cents=30)
            change(job, "delete", 30)
            order(job, 40)
            advance_to(job, 45)
            patch.setattr(stateful, "states_of", omit_versions(stateful.states_of))
            job.deploy(build_with_bolt().with_config(config))
            assert find_prices(job) == [20]
