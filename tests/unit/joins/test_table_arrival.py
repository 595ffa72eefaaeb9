"""A join waits until its table has arrived, also on a clock that is as irregular as a real one."""

import asyncio
import re

import pytest

from kit.restless import restless
from rainband import LocalCluster, Spout
from rainband.sources import FileSpout
from rainband.streams import Latest, StreamBuilder

CUSTOMERS = [{"customer": number} for number in range(20)]
ORDERS = CUSTOMERS * 3
SEEDS = range(6)


class Polling(Spout):
    outputs = ("customer",)

    def open(self, context):
        self.lag = context.gauge("lag")
        self.unread = [*CUSTOMERS]

    def next_tuple(self):
        while self.unread:
            self.emit(self.unread.pop(), message_id=None)
        self.lag.set(0)


class AsyncPolling(Polling):
    async def next_tuple(self):
        super().next_tuple()


class NeverWithoutRows(Polling):
    async def next_tuple(self):
        super().next_tuple()
        self.unread = CUSTOMERS[:1]
        await asyncio.sleep(0.1)


async def pass_slowly(row):
    await asyncio.sleep(0.01)
    return row


def join_regions(builder, regions):
    customers = builder.source(Polling(), name="customers").key_by("customer")
    pairs = customers.latest_join(regions.key_by("customer"), name="with-region")
    return pairs.map(lambda pair: {"customer": pair.left["customer"]})


def joined_table(builder):
    return join_regions(builder, builder.source(CUSTOMERS, name="regions").map(pass_slowly, max_in_flight=1))


def converted_table(builder):
    rates = Latest(
        builder.source(CUSTOMERS, name="rates").map(pass_slowly, max_in_flight=1).key_by(lambda _: 0).count().final()
    )
    return builder.source(Polling(), name="customers").map(lambda row, rate: {"customer": row["customer"]}, side=rates)


TABLES = {
    "list": lambda builder: builder.source(CUSTOMERS, name="customers"),
    "slow": lambda builder: builder.source(CUSTOMERS, name="customers").map(pass_slowly, max_in_flight=1),
    "lag": lambda builder: builder.source(Polling(), name="customers"),
    "async lag": lambda builder: builder.source(AsyncPolling(), name="customers"),
    "busy lag": lambda builder: builder.source(NeverWithoutRows(), name="customers"),
    "joined": joined_table,
    "behind a side input": converted_table,
}


def join_orders(builder, table):
    orders = builder.source(ORDERS, name="orders").key_by("customer")
    pairs = orders.latest_join(table.key_by("customer"), name="join")
    pairs.map(lambda pair: pair.right is not None, name="found").to("end", lambda _: None)
    return builder.create_topology()


def join(table, seed):
    """Return whether each order has found its customer, and when the last one did."""
    builder = StreamBuilder("cities", {"topology.workers": 1 + seed % 2})
    with restless(seed), LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(join_orders(builder, TABLES[table](builder)))
        running.wait_until(lambda _: len(running.emitted("found")) == len(ORDERS), 10)
        return [has_customer for (has_customer,) in running.emitted("found")], cluster.now


@pytest.mark.parametrize("table", TABLES)
def test_a_join_waits_for_its_table(table):
    assert [seed for seed in SEEDS if not all(join(table, seed)[0])] == []


def test_the_same_seed_gives_the_same_run():
    assert join("joined", 1) == join("joined", 1) != join("joined", 3)


def copy_to_service(row):
    raise ConnectionError("the service is down")


def submit_with_failing_branch(cluster, table, config):
    builder = StreamBuilder("cities", config)
    customers = TABLES[table](builder)
    customers.map(copy_to_service, name="copy").to("copied", lambda _: None)
    return cluster.submit(join_orders(builder, customers))


@pytest.mark.parametrize("table", ["list", "lag", "async lag", "joined", "behind a side input"])
def test_the_hold_limit_ends_the_wait_for_a_row_in_another_branch(table):
    config = {"topology.event.hold.secs": 4, "topology.event.hold.strict": True}
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = submit_with_failing_branch(cluster, table, config)
        cluster.advance(3)
        assert running.emitted("found") == []
        cluster.advance(3)
        assert running.emitted("found") == [(True,)] * len(ORDERS)


class Silent(Spout):
    outputs = ("customer",)
    idle_s = 2

    def next_tuple(self):
        pass


def test_a_join_waits_while_its_table_waits_for_a_value(tmp_path):
    rules = tmp_path / "rules.jsonl"
    rules.touch()
    builder = StreamBuilder("cities")
    banned = Latest(builder.source(FileSpout(rules, follow=True, outputs=["customer"]), name="rules"), load=dict)
    allowed = builder.source(Polling()).filter(lambda row, rule: row["customer"] != rule["customer"], side=banned)
    with LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(join_orders(builder, allowed))
        cluster.advance(5)
        assert running.emitted("found") == []
        rules.write_text('{"customer": 0}\n')
        cluster.advance(5)
        assert running.emitted("found") == [(order["customer"] != 0,) for order in ORDERS]
        assert not running.errors()


class Dated(Polling):
    event_time = "customer"
    idle_s = 2

    def open(self, context):
        super().open(context)
        self.unread.reverse()  # so that no row is late


def join_asof(builder, spout, **options):
    regions = builder.source(spout(), name="regions").key_by("customer")
    pairs = builder.source(spout(), name="customers").key_by("customer").asof_join(regions, name="above", **options)
    return pairs.map(lambda pair: {"customer": pair.key})


def sort_customers(customers, lateness_s=3):
    return customers.key_by("customer").first(lateness_s=lateness_s, name="above")


def sort_without_newest(builder):
    """Nothing in the sorted step needs its watermark to reach the time of the newest row."""
    rows = builder.source(Dated()).filter(lambda row: row["customer"] < 19)
    return sort_customers(rows).merge(builder.source(CUSTOMERS[19:], event_time="customer"))


SORTED_TABLES = {
    "as-of join": lambda builder: join_asof(builder, Dated, lateness_s=3),
    "as-of join without times": lambda builder: join_asof(builder, Polling),
    "sorted": lambda builder: sort_customers(builder.source(Dated())),
    "sorted and finite": lambda builder: sort_customers(builder.source(CUSTOMERS, event_time="customer"), 100),
    "sorted and filtered": sort_without_newest,
}


@pytest.mark.parametrize(("seed", "table"), list(enumerate(SORTED_TABLES)))
def test_a_join_waits_until_its_table_is_sorted(seed, table):
    builder = StreamBuilder("cities", {"topology.workers": 1 + seed % 2})
    with restless(seed), LocalCluster(virtual_clock=True, record=True) as cluster:
        running = cluster.submit(join_orders(builder, SORTED_TABLES[table](builder)))
        running.wait_until(lambda _: len(running.emitted("found")) == len(ORDERS), 10)
        assert running.emitted("found") == [(True,)] * len(ORDERS)
        assert not running.errors()


def read_findings(running, kind):
    texts = [finding.text for finding in running.statistics().health.findings if finding.kind == kind]
    return [re.sub(r"\d+ s", "N s", text) for text in texts]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "awaited"),
    [
        ("list", "`customers` to catch up. Some of its rows are still in flight."),
        ("lag", "`customers` to catch up. Some of its rows are still in flight."),
        ("joined", "rows of its table that have yet to pass `with-region`."),
    ],
)
def test_health_names_the_rows_that_a_join_waits_for(table, awaited):
    with LocalCluster(virtual_clock=True) as cluster:
        running = submit_with_failing_branch(cluster, table, {})
        cluster.advance(70)
        assert read_findings(running, "waits_for_source") == [f"`join` has waited N s for {awaited}"]
        assert not [error for error in running.errors() if "live feed" in error.error]


class Behind(Polling):
    idle_s = 1000

    def next_tuple(self):
        self.lag.set(1)


@pytest.mark.slow
def test_health_names_the_table_of_a_join_above():
    builder = StreamBuilder("cities")
    customers = join_regions(builder, builder.source(Behind(), name="regions"))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(join_orders(builder, customers))
        cluster.advance(15)
        first_wait = "`with-region` has waited N s for `regions` to catch up."
        second_wait = f"`join` has waited N s for rows of its table that have yet to pass `with-region`. {first_wait}"
        assert running.statistics().components["join"].event_clock.awaited_bolts == ("with-region",)
        assert running.statistics().health.findings == ()  # it may be loading
        cluster.advance(55)
        assert read_findings(running, "waits_for_source") == []
        assert read_findings(running, "standstill") in ([first_wait], [second_wait])
