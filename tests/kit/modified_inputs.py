"""Situations in which user code adds 19 to the 100 cents of an order, in place. Any number of them fit one topology."""

import json
from collections import defaultdict
from pathlib import Path

from rainband import (
    AsofJoinBolt,
    Bolt,
    FailTuple,
    JoinBolt,
    Last,
    LatestBolt,
    RetryLater,
    Sink,
    Sliding,
    Tumbling,
    WindowedBolt,
)
from rainband.aggregates import Aggregate
from rainband.patterns import Pattern
from rainband.streams import Latest, StreamBuilder
from rainband.tables import EnrichBolt

SITUATIONS = {}


def expects(*cents):
    def register(build):
        SITUATIONS[build] = sorted(cents)
        return build

    return register


def make_order(at=0):
    return {"shop": 1, "cents": 100, "item": {"cents": 100}}


def tax(order):
    order["cents"] += 19
    return order


def gross(order):
    return tax(order)["cents"]


def sum_gross(window):
    return sum(map(gross, window.value))


def find_shops(keys):
    return {key: make_order() for key in keys}


class FailOnce:
    def __init__(self, error=ValueError):
        self.error = error
        self.has_failed = False

    def __call__(self, value):
        if not self.has_failed:
            self.has_failed = True
            raise self.error("planned")
        return value


class Results(Sink):
    def __init__(self, folder, situation):
        self.folder = folder
        self.situation = situation

    def read(self, tup):
        return tup["value"]

    def write(self, tups, batch):
        Path(self.folder, f"{batch}.json").write_text(json.dumps([self.situation, list(map(self.read, tups))]))


def read_results(folder):
    results = defaultdict(list)
    for path in Path(folder).glob("*.json"):
        situation, cents = json.loads(path.read_text())
        results[situation] = sorted(results[situation] + cents)
    return dict(results)


class Job:
    """Builds a topology of situations, whose results go to files in `folder`."""

    def __init__(self, folder, *situations):
        self.folder = str(folder)
        self.builder = StreamBuilder("orders")
        self.count = 0
        for build in situations:
            self.situation = build.__name__
            if (stream := build(self)) is not None:
                self.write(stream)

    def name(self):
        self.count += 1
        return f"{self.situation}-{self.count}"

    def orders(self, count=1, make=make_order, name=None):
        times = self.builder.source(range(10, 10 + count), name=self.name(), event_time=float)
        return times.map(make, name=name or self.name())

    def rows(self, count=1, make=make_order):
        """Add a component that emits orders as `value`, and return its name."""
        self.orders(count, make, name := self.name())
        return name

    def bolt(self, bolt, **options):
        inputs = self.builder.set_bolt(name := self.name(), bolt, **options)
        self.builder.set_bolt(self.name(), Results(self.folder, self.situation)).global_grouping(name)
        return inputs

    def write(self, stream, sink=Results):
        stream.write(sink(self.folder, self.situation), name=self.name())


class Taxing:
    outputs = ("value",)

    def __init__(self, then=int, **attributes):
        vars(self).update(attributes, then=then)

    def emit_gross(self, tup):
        self.emit([self.then(gross(tup["value"]))])


class Tax(Taxing, Bolt):
    def execute(self, tup):
        self.emit_gross(tup)


class AsyncTax(Taxing, Bolt):
    async def execute(self, tup):
        self.emit_gross(tup)


class BatchTax(Taxing, Bolt):
    def execute_batch(self, tups):
        for tup in tups:
            self.emit_gross(tup)


class WindowTax(Taxing, WindowedBolt):
    lateness_s = 0

    def execute_window(self, window):
        self.emit_gross(window.tuples[0])


class FoldingTax(WindowTax):
    execute = Tax.execute

    def execute_window(self, window):
        pass


class MatchTax(Taxing):
    lateness_s = 0

    def match(self, tup, other):
        self.emit_gross(tup)


class JoinTax(MatchTax, JoinBolt):
    within_s = (-60, 60)


class AsofTax(MatchTax, AsofJoinBolt):
    pass


class EnrichTax(Taxing, EnrichBolt):
    match = MatchTax.match


class LatestTax(Taxing, LatestBolt):
    execute = Tax.execute


class TotalTax(Aggregate):
    def start(self):
        return 0

    def add(self, total, tup):
        return total + gross(tup["value"])

    def merge(self, total, other):
        return total + other


class TaxingSink(Results):
    def prepare(self, context):
        self.fail_once = FailOnce()

    def read(self, tup):
        return self.fail_once(gross(tup["item"]))


@expects(138)
def straight_chain(job):
    return job.orders().map(tax).map(gross, max_retries=2)


@expects(119, 119, 119, 119)
def fork_of_bolts(job):
    rows = job.rows()
    for bolt in (Tax(), AsyncTax(), BatchTax(), TotalTax()):
        job.bolt(bolt).global_grouping(rows)


@expects(119, 119)
def fork_of_steps(job):
    orders = job.orders()
    return orders.map(gross).merge(orders.map(gross))


@expects(119, 119)
def fork_within_a_bolt(job):
    orders = job.orders(name=(name := job.name()))
    job.bolt(Tax()).shuffle_grouping(name)
    return orders.map(gross)


@expects(119, 119)
def retried_sink_beside_a_step(job):
    job.write(orders := job.orders(), TaxingSink)
    return orders.map("item").map(gross)


@expects(119, 119, 119)
def all_grouping(job):
    job.bolt(Tax(), parallelism=3).all_grouping(job.rows())


@expects(119, 119, 119, 119, 119)
def retried_bolts(job):
    for kind in (Tax, AsyncTax, BatchTax):
        job.bolt(kind(FailOnce())).global_grouping(job.rows())
    job.bolt(WindowTax(FailOnce(), window=Tumbling(60))).global_grouping(job.rows())
    job.bolt(EnrichTax(FailOnce(), table=find_shops, on=len)).global_grouping(job.rows())


@expects(119, 119)
def retried_bolts_with_tables(job):
    table = job.rows()
    job.bolt(AsofTax(FailOnce(), table=table)).global_grouping(job.rows()).global_grouping(table)
    job.bolt(LatestTax(FailOnce(), side=table)).global_grouping(job.rows()).all_grouping(table)


@expects(119)
def retried_step(job):
    return job.orders().map(gross, max_retries=3).map(FailOnce())


@expects(119)
def retried_batch_step(job):
    return job.orders().map_batches(lambda orders: list(map(gross, orders))).map(FailOnce())


@expects(238)
def retried_window_step(job):
    return job.orders(2).key_by("shop").window(Tumbling(60), 0).collect().map(sum_gross).map(FailOnce())


class RefuseThrice:
    refusals = 0

    def __call__(self, order):
        cents = gross(order)
        self.refusals += 1
        if self.refusals <= 3:
            raise RetryLater(0.01)
        return cents


class AsyncRefuseThrice(RefuseThrice):
    async def __call__(self, order):
        return super().__call__(order)


async def tax_async(order):
    return tax(order)


@expects(157)
def refused_step(job):
    return job.orders().map(tax, max_retries=3).filter(tax).map(RefuseThrice())


@expects(176)
def refused_async_step(job):
    return job.orders().map(tax_async, max_retries=3).map(tax).filter(tax_async).map(AsyncRefuseThrice())


@expects(119, 119)
def folding_sliding_window(job):
    job.bolt(FoldingTax(window=Sliding(120, every_s=60))).global_grouping(job.rows())


@expects(119, 119)
def function_of_a_sliding_sum(job):
    return job.orders().key_by("shop").window(Sliding(120, every_s=60), 0).sum(gross, name=job.name()).map("value")


@expects(119, 238)
def function_of_a_running_sum(job):
    return job.orders(2).key_by("shop").sum(gross, name=job.name()).map(lambda pair: pair[1])


@expects(238)
def function_of_a_count_window(job):
    return job.orders(2).key_by("shop").window(Last(2)).sum(gross, name=job.name()).map("value")


@expects(119, 119)
def join_bolt(job):
    left, right = job.rows(), job.rows(2)
    job.bolt(JoinTax(left=left, right=right)).global_grouping(left).global_grouping(right)


@expects(119, 119)
def join_step(job):
    pairs = job.orders().key_by("shop").join(job.orders(2).key_by("shop"), within_s=(-60, 60), lateness_s=0)
    return pairs.map("left").map(gross)


@expects(119, 119)
def row_of_a_streamed_table(job):
    return job.orders(2).key_by("shop").latest_join(job.orders().key_by("shop")).map("right").map(gross)


@expects(119, 119)
def cached_row(job):
    return job.orders(2).enrich(find_shops, on="shop").map("right").map(gross)


@expects(119, 119, 119)
def load_of_a_side_input(job):
    return job.orders(3).map(lambda order, cents: cents, side=Latest(job.orders(), load=gross), parallelism=3)


@expects(119)
def retried_condition_of_a_pattern(job):
    fail_once = FailOnce()
    pattern = Pattern("order", lambda order: fail_once(gross(order)))
    matches = job.orders().key_by("shop").match(pattern, within_s=5, lateness_s=0)
    return matches.map(lambda match: match["order"][0]["cents"])


def add_order(total, order):
    return {"cents": total["cents"] + order["cents"]}


@expects(119, 219)
def result_of_an_aggregate(job):
    return job.orders(2).key_by("shop").aggregate({"cents": 0}, add_order).map(lambda pair: gross(pair[1]))


@expects(119, 219)
def state_as_a_result(job):
    orders = job.orders(2).key_by("shop")
    return orders.map_with_state(lambda total, order: (add_order(total, order),) * 2, start={"cents": 0}).map(gross)


def dead_letter(job):
    """It fails until the file `repaired` exists."""
    mark = Path(job.folder, "repaired")

    def fail_until_repaired(cents):
        if not mark.exists():
            raise FailTuple("planned")
        return cents

    job.bolt(Tax(fail_until_repaired, waits_for_outages=False, max_retries=2)).global_grouping(job.rows())
