"""Minimums and maximums compare numbers in text as numbers, and other text alphabetically."""

from functools import reduce
from itertools import permutations

import pytest

from rainband import Last, Sessions, Sliding, Tumbling, run_bolt, run_topology
from rainband.aggregates import Max, Min
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running.aggregation.merges import larger, smaller


def fares(values):
    rows = [("Queens", value, at) for at, value in enumerate(values)]
    spout = IterableSpout(rows, outputs=["zone", "fare", "at"], event_time="at")
    return StreamBuilder("fares").source(spout).key_by("zone")


@pytest.mark.parametrize(
    ("lowest", "highest", "others"),
    [
        ("9.50", "100.25", ["12.00", "n/a", ""]),
        ("-3", "1e+3", ["999", 40]),
        ("9,5", "1.000,25", ["12,75"]),
        ("1.5", "1.50", []),
        ("9007199254740992", "9007199254740993", []),
        ("12345e67", "20000000", ["1f000000"]),
        ("2025-12-31", "2026-11-01", ["2026-03-04"]),
        ("Cyn", "ben", ["ann"]),
        (("9", "z"), ("10", "b"), [("10", "a")]),
    ],
)
def test_the_extremes_do_not_depend_on_the_order(lowest, highest, others):
    for values in permutations([lowest, highest, *others]):
        assert (reduce(smaller, values), reduce(larger, values)) == (lowest, highest)
        assert (reduce(Min("fare").merge, values), reduce(Max("fare").merge, values)) == (lowest, highest)


@pytest.mark.parametrize("window", [None, Tumbling(60), Sliding(60, every_s=2), Sessions(60), Last(4)], ids=str)
@pytest.mark.parametrize("values", [["n/a", "9.50", "100.25", "12"], ["offline", 9.5, 100.25, 12]])
def test_a_bad_first_value_does_not_take_over(window, values):
    def find_results(aggregate):
        keyed = fares(values)
        grouped = keyed if window is None else keyed.window(window, None if isinstance(window, Last) else 0)
        return [result[1] for result in run_stream(aggregate(grouped))]

    assert values[2] in find_results(lambda grouped: grouped.max("fare"))
    assert values[2] in [row["fare"] for row in find_results(lambda grouped: grouped.max_by("fare"))]
    statistics = {"low": ("fare", "min"), "rows": "count"}
    assert {"low": values[1], "rows": 4} in find_results(lambda grouped: grouped.agg(statistics))


def test_a_bolt_replaces_a_bad_first_value():
    rows = [["Queens", value] for value in ("offline", 21, 23, 22)]
    assert run_bolt(Max("fare"), rows, fields=["zone", "fare"], key=["zone"])[-1] == ("Queens", 23)


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        (["9", "1,234", "12"], "may mark decimals or thousands"),
        ([9, "offline", 12], "not supported"),
        (["2026-03-01", 0, "2026-03-02"], "not supported"),
        (["order-0012", 0, "order-0013"], "not supported"),
    ],
)
def test_only_the_odd_value_is_dead_lettered(values, reason):
    highest = fares(values).max("fare", name="highest")
    (error,) = run_topology(highest.builder.create_topology(), raise_errors=False).errors()
    assert reason in error.error
    results = run_stream(fares(values).max("fare"), raise_errors=False)
    assert [value for _, value in results] == [values[0], values[2]]
