"""What `reduce`, `min_by`, `max_by`, `agg` and `outer_join` emit, and what they refuse."""

from datetime import timedelta
from decimal import Decimal
from math import nan

import pytest

from rainband import InvalidTopology, Last, Sessions, Sliding, Tumbling
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream

KINDS = [Tumbling(60), Sliding(60, every_s=30), Sessions(60), Last(6), Last(6, every=1), None]


def trades(prices, times=range(100)):
    rows = [{"item": "tea", "price": price, "n": n, "at": times[n]} for n, price in enumerate(prices)]
    return StreamBuilder("shop").source(rows, event_time="at").key_by("item")


def grouped(keyed, kind):
    """Return windows of this kind, or for None the keyed stream itself."""
    return keyed if kind is None else keyed.window(kind, None if isinstance(kind, Last) else 50)


def last_value(stream, **options):
    return run_stream(stream, **options)[-1][1]


def append_digit(known, row):
    return {"n": known["n"] * 10 + row["n"]}


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_each_aggregate_works_in_each_window(kind):
    def group():
        return grouped(trades([nan, 3, 1, 3, 1, 2]), kind)

    assert last_value(group().max_by("price"))["n"] == 1
    assert last_value(group().min_by(lambda row: row["price"]))["n"] == 2
    assert last_value(group().agg({"name": "count", "low": ("price", "min")})) == {"name": 6, "low": 1}
    assert last_value(group().reduce(append_digit)) == {"n": 12345}


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_ties_and_edges_go_by_event_time_except_in_count_windows(kind):
    def group():
        return grouped(trades([1, 1, 1, 1], times=[5, 9, 2, 2]), kind)

    first, last = (0, 3) if isinstance(kind, Last) else (2, 1)
    assert last_value(group().max_by("price"))["n"] == first
    assert last_value(group().agg({"open": ("n", "first"), "close": ("n", "last")})) == {"open": first, "close": last}


def test_an_element_that_bridges_two_sessions_is_reduced_after_them():
    words = StreamBuilder("job").source([("late", 8), ("early", 0), ("between", 4)], event_time=lambda word: word[1])
    sessions = words.map(lambda word: word[0]).window(Sessions(5), lateness_s=50)
    assert last_value(sessions.reduce(lambda one, other: f"({one} {other})")) == "((early late) between)"


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_reduce_keeps_a_value_that_is_false(kind):
    numbers = StreamBuilder("job").source([0, 5, 5, 3], event_time=lambda _: 0).key_by(callable)
    assert last_value(grouped(numbers, kind).reduce(lambda one, other: one - other)) == -13


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_none_fails_alone_in_reduce_and_max_by(kind):
    def group():
        return grouped(StreamBuilder("job").source([None, 1, None, 2], event_time=lambda _: 0).key_by(callable), kind)

    assert last_value(group().reduce(max), raise_errors=False) == 2
    assert last_value(group().max_by(lambda number: number), raise_errors=False) == 2


def test_a_failed_call_of_reduce_leaves_no_trace_in_a_tuple():
    def extend(route, stop):
        route["stops"].extend(stop["stops"])
        return route if stop["stops"] != [2] else None

    spout = IterableSpout([("van", [number]) for number in (1, 2, 3)], outputs=["truck", "stops"])
    routes = StreamBuilder("trucks").source(spout).key_by("truck").reduce(extend)
    assert last_value(routes, raise_errors=False)["stops"] == [1, 3]


def test_reduce_explains_a_function_that_returns_none():
    with pytest.raises(TypeError, match="passed to reduce returned None"):
        run_stream(trades([1, 2]).reduce(dict.update))


def take_tags(result):
    """Modifies the list in the result, which other windows and later updates must not notice."""
    tags = result[1]["tags"]
    taken = list(tags)
    tags.append("taken")
    return taken


@pytest.mark.parametrize("kind", [Sliding(60, every_s=20), Last(6, every=1), None], ids=str)
@pytest.mark.parametrize("is_spout", [False, True], ids=["dicts", "tuples"])
@pytest.mark.parametrize(
    "step",
    [
        lambda group: group.max_by("item"),
        lambda group: group.agg({"tags": ("tags", "first")}),
        lambda group: group.reduce(lambda first, _: first),
    ],
    ids=["max_by", "agg", "reduce"],
)
def test_a_later_step_may_modify_a_result(step, is_spout, kind):
    rows = [{"item": "tea", "tags": ["new"], "at": at} for at in range(5)]
    builder = StreamBuilder("job")
    source = builder.source(IterableSpout(rows, event_time="at")) if is_spout else builder.source(rows, event_time="at")
    results = run_stream(step(grouped(source.key_by("item"), kind)).map(take_tags))
    assert len(results) >= 3
    assert results == [["new"]] * len(results)


@pytest.mark.parametrize("kind", KINDS, ids=str)
def test_an_element_that_one_aggregate_rejects_counts_in_none(kind):
    totals = grouped(trades([1, "n/a", 2]), kind).agg({"n": "count", "sum": ("price", "sum")})
    assert last_value(totals, raise_errors=False) == {"n": 2, "sum": 3}


@pytest.mark.parametrize("kind", KINDS, ids=str)
@pytest.mark.parametrize(("prices", "expected"), [([None, 1, None, 3], [4, 2, 2, 1]), ([None], [1, 0, None, None])])
def test_agg_skips_none(kind, prices, expected):
    aggregates = {"rows": "count", **{statistic: ("price", statistic) for statistic in ("count", "mean", "min")}}
    assert list(last_value(grouped(trades(prices), kind).agg(aggregates)).values()) == expected


def test_first_and_last_of_agg_keep_none():
    edges = trades([None, 1, None]).agg({"open": ("price", "first"), "close": ("price", "last")})
    assert last_value(edges) == {"open": None, "close": None}


@pytest.mark.parametrize(
    "prices", [[True, True, False], [Decimal("0.10"), 0.2, 3], [timedelta(1), timedelta(2)], [1, nan]], ids=str
)
@pytest.mark.parametrize("statistic", ["sum", "mean", "max"])
def test_agg_gives_what_the_step_of_that_name_gives(statistic, prices):
    alone = last_value(getattr(trades(prices), statistic)("price"))
    assert repr(last_value(trades(prices).agg({"it": ("price", statistic)}))["it"]) == repr(alone)


@pytest.mark.parametrize(
    ("step", "note"),
    [
        (lambda keyed: keyed.max_by("prize"), "in max_by()"),
        (lambda keyed: keyed.agg({"n": "count", "low": ("prize", "min")}), "in min(prize) of agg()"),
    ],
)
def test_a_missing_field_names_its_aggregate(step, note):
    with pytest.raises(KeyError, match="prize") as raised:
        run_stream(step(trades([1])))
    assert note in raised.value.__notes__


class Discounted:
    def prepare(self, context):
        self.discount = 1

    def __call__(self, row):
        return row["price"] - self.discount


def test_callable_objects_are_prepared():
    assert last_value(trades([5, 3]).agg({"n": "count", "sum": (Discounted(), "sum")})) == {"n": 2, "sum": 6}
    assert last_value(trades([5, 3]).min_by(Discounted()))["price"] == 3


@pytest.mark.parametrize(
    "given", ["median", "min", ("min", "price"), ("price", "avg"), ["min", "max"], {}, (None, "sum")], ids=str
)
def test_mistakes_in_agg_are_refused(given):
    for aggregates in (given, {"price": given}):
        with pytest.raises(InvalidTopology, match=r'\("price", "min"\)'):
            trades([1]).agg(aggregates)


async def look_up(*elements):
    return 1


@pytest.mark.parametrize(
    ("mistake", "error", "text"),
    [
        (lambda keyed: keyed.reduce("price"), InvalidTopology, "a function of two elements"),
        (lambda keyed: keyed.reduce(look_up), InvalidTopology, "cannot await"),
        (lambda keyed: keyed.agg({"a": (look_up, "sum")}), InvalidTopology, "cannot await"),
        (lambda keyed: keyed.agg(low=("price", "min")), TypeError, "Pass aggregates as a dict"),
        (lambda keyed: keyed.reduce(max, initializer=int), TypeError, r"use aggregate\(start, add\)"),
        (lambda keyed: keyed.max_by("price", updates="latest"), TypeError, "unexpected keyword argument 'updates'"),
    ],
)
def test_other_mistakes_are_refused(mistake, error, text):
    with pytest.raises(error, match=text):
        mistake(trades([1]))


@pytest.mark.parametrize(("match_none", "with_none"), [(True, [(3, 3)]), (False, [(3, None), (None, 3)])])
def test_an_outer_join_emits_what_is_unmatched_on_either_side(match_none, with_none):
    builder = StreamBuilder("ads")
    shown, clicked = [
        builder.source([{"ad": ad, "at": at} for ad, at in rows], event_time="at").key_by("ad")
        for rows in ([("a", 0), ("b", 1), (None, 3)], [("a", 2), (None, 3), ("a", 4)])
    ]
    pairs = run_stream(shown.outer_join(clicked, (0, timedelta(seconds=2)), lateness_s=0, match_none=match_none))
    times = [(pair.left and pair.left["at"], pair.right and pair.right["at"]) for pair in pairs]
    assert sorted(times, key=repr) == sorted([(0, 2), (1, None), (None, 4), *with_none], key=repr)


def test_a_mean_that_overflows_fails_its_element_also_if_only_final_follows():
    numbers = StreamBuilder("large").source([1, 10**400, 3]).key_by(lambda number: "all")
    summary = numbers.agg({"mean": (abs, "mean")}).final()
    assert list(run_stream(summary, raise_errors=False)) == [("all", {"mean": 2.0})]
