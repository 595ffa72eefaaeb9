"""Metrics of user code: what they take, and what they refuse."""

from __future__ import annotations

import math
from decimal import Decimal
from fractions import Fraction

import msgspec
import pytest

from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.core.metrics.histogram import quantile
from rainband.core.metrics.user import METRICS_MAX, UserMetrics
from rainband.errors import UsageError
from rainband.sources import IterableSpout


def test_the_same_name_gives_the_same_metric() -> None:
    metrics = UserMetrics()
    metrics.counter("orders").inc()
    metrics.counter("orders").inc(2)
    metrics.counter("euros").inc(0.5)
    metrics.gauge("lag").set(7)
    metrics.histogram("price").observe(9.99)
    assert metrics.counters() == {"orders": 3, "euros": 0.5}
    assert metrics.gauges() == {"lag": 7.0}
    assert quantile(metrics.histograms()["price"], 0.5) == pytest.approx(9.99, rel=0.02)


def test_what_makes_no_sense_is_refused_with_the_way_out() -> None:
    metrics = UserMetrics()
    metrics.counter("orders")
    with pytest.raises(UsageError, match="'orders' is already a counter of this task"):
        metrics.gauge("orders")
    with pytest.raises(UsageError, match="cannot be incremented by -1"):
        metrics.counter("orders").inc(-1)
    with pytest.raises(UsageError, match="cannot record nan"):
        metrics.histogram("price").observe(float("nan"))
    for name in ("", "a\nb", "x" * 101, 7):
        with pytest.raises(UsageError, match="is not a valid metric name"):
            metrics.counter(name)  # type: ignore[arg-type]


def test_a_name_for_each_customer_ends_with_an_error_and_not_with_a_full_memory() -> None:
    metrics = UserMetrics()
    for number in range(METRICS_MAX):
        metrics.counter(f"orders of {number}").inc()
    with pytest.raises(UsageError, match="too many"):
        metrics.counter("one more")


def serialized(values):
    return msgspec.msgpack.decode(msgspec.msgpack.encode(values), type=dict[str, int | float])


@pytest.mark.parametrize(
    ("amount", "total"),
    [(Decimal("1.5"), 3), (Fraction(1, 2), 1), (True, 2), (2**70, 2.0**71), pytest.param(10**400, math.inf, id="huge")],
)
def test_a_counter_adds_any_kind_of_number(amount, total):
    metrics = UserMetrics()
    for _ in range(2):
        metrics.counter("sum").inc(amount)
    assert serialized(metrics.counters()) == {"sum": total}


def test_numpy_numbers_and_names_are_serializable():
    numpy = pytest.importorskip("numpy")
    metrics = UserMetrics()
    for kind in (numpy.int8, numpy.int8, numpy.uint64):
        metrics.counter(numpy.str_("rows")).inc(kind(100))
    for amount in (numpy.float32(0.5), numpy.float64(2), numpy.True_):
        metrics.counter("euros").inc(amount)
    assert repr(serialized(metrics.counters())) == "{'rows': 300, 'euros': 3.5}"


@pytest.mark.parametrize("amount", ["3", None, 1j, Decimal("NaN"), Decimal("sNaN")])
def test_a_counter_refuses_what_is_not_a_number(amount):
    with pytest.raises(UsageError, match="Pass a number"):
        UserMetrics().counter("sum").inc(amount)


class OddMetrics:
    def set_metrics(self, context):
        context.gauge("lag").set(self.number)
        context.counter("gaps").inc(math.inf)
        context.counter("assigned").value = Decimal(7)
        context.report_degraded("cannot read \udcff.csv")


class OddSpout(OddMetrics, IterableSpout):
    def open(self, context):
        super().open(context)
        self.set_metrics(context)


class OddBolt(OddMetrics, Bolt):
    number = math.nan

    def prepare(self, context):
        self.set_metrics(context)

    def execute(self, tup): ...


@pytest.mark.parametrize("number", [math.nan, math.inf, -1e300])
def test_no_value_of_a_metric_breaks_the_statistics(number):
    spout = OddSpout([1], outputs=["row"])
    spout.number = number
    builder = TopologyBuilder("odd")
    builder.set_spout("rows", spout)
    builder.set_bolt("work", OddBolt()).shuffle_grouping("rows")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        cluster.advance(3)
        statistics = running.statistics()
    assert (statistics.lag, statistics.components["work"].counters["assigned"]) == (0, 7)
    assert msgspec.msgpack.encode(statistics)
