"""`reduce`, `min_by`, `max_by` and `agg`."""

from math import nan

import pytest

from rainband import InvalidTopology, Last, Sessions, Sliding, Tumbling, complete_topology
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream

KINDS = [Tumbling(60), Sliding(60, every_s=30), Sessions(60), Last(6), Last(6, every=1)]


def trades(prices, times=range(100)):
    rows = [{"item": "tea", "price": price, "n": n, "at": times[n]} for n, price in enumerate(prices)]
    return StreamBuilder("shop").source(rows, event_time="at").key_by("item")


def last_value(stream, **options):
    return run_stream(stream, **options)[-1][1]


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_each_aggregate_works_in_each_window(kind):
    def windows():
        return trades([nan, 3, 1, 3, 1, 2]).window(kind, None if isinstance(kind, Last) else 0)

    assert (last_value(windows().max_by("price"))["n"], last_value(windows().min_by("price"))["n"]) == (1, 2)
    assert (last_value(windows().first("n")), last_value(windows().last("n"))) == (0, 5)
    assert last_value(windows().agg({"name": "count", "low": ("price", "min")})) == {"name": 6, "low": 1}
    assert last_value(windows().reduce(lambda known, row: {"n": known["n"] * 10 + row["n"]})) == {"n": 12345}


def test_a_failed_call_of_reduce_leaves_no_trace_in_a_tuple():
    def extend(route, stop):
        route["stops"].extend(stop["stops"])
        return route if stop["stops"] != [2] else None

    spout = IterableSpout([("van", [number]) for number in (1, 2, 3)], outputs=["truck", "stops"])
    routes = StreamBuilder("trucks").source(spout).key_by("truck").reduce(extend)
    assert last_value(routes, raise_errors=False)["stops"] == [1, 3]


def test_a_tie_goes_to_the_earliest_element_and_then_to_the_first_to_arrive():
    assert [row["n"] for _, row in run_stream(trades([1, 1, 1], times=[5, 2, 2]).max_by("price"))] == [0, 1, 1]


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_an_element_that_one_aggregate_rejects_counts_in_none(kind):
    windows = trades([1, "n/a", 2]).window(kind, None if isinstance(kind, Last) else 0)
    assert last_value(windows.agg({"n": "count", "sum": ("price", "sum")}), raise_errors=False) == {"n": 2, "sum": 3}


@pytest.mark.parametrize(
    "step", [lambda keyed: keyed.max_by("price"), lambda keyed: keyed.agg({"a": ("price", "max")})]
)
def test_numbers_that_are_compared_as_text_are_reported(step):
    (notice,) = complete_topology(step(trades(["12", "7"])).builder.create_topology()).errors()
    assert "alphabetically" in notice.error


@pytest.mark.parametrize("kind", KINDS, ids=str)
@pytest.mark.parametrize(("prices", "expected"), [([None, 1, None, 3], [4, 2, 2, 1]), ([None], [1, 0, None, None])])
def test_agg_skips_none(kind, prices, expected):
    windows = trades(prices).window(kind, None if isinstance(kind, Last) else 0)
    aggregates = {"rows": "count", **{kind: ("price", kind) for kind in ("count", "mean", "min")}}
    assert list(last_value(windows.agg(aggregates)).values()) == expected


@pytest.mark.parametrize("given", ["median", "min", ("min", "price"), ("price", "avg"), ["min", "max"]], ids=str)
def test_mistakes_in_agg_are_refused(given):
    for aggregates in (given, {"price": given}):
        with pytest.raises(InvalidTopology, match=r'\("price", "min"\)'):
            trades([1]).agg(aggregates)
