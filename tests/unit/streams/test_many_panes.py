"""`agg` over sliding windows of many panes, where each window reuses what the one before has read."""

import random
from decimal import Decimal
from functools import reduce
from math import inf, nan

import pytest

from rainband import Sliding
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running.aggregation.multi_aggregate import Several, merge_slots
from rainband.windows.sliding import SlidingPanes

KINDS = ("count", "sum", "min", "max", "mean", "first", "last")
AGGREGATES = {kind: ("n", kind) for kind in KINDS}


def test_each_window_has_the_results_of_its_own_rows():
    draw = random.Random(1)
    rows = [{"key": draw.randrange(2), "at": step / 3, "n": draw.randrange(100)} for step in range(400)]
    shuffled = sorted(rows, key=lambda row: row["at"] + 4 * draw.random())
    keyed = StreamBuilder("panes").source(shuffled, event_time="at").key_by("key")
    results = list(run_stream(keyed.window(Sliding(40, every_s=1), lateness_s=5).agg(AGGREGATES)))
    windows = {(row["key"], start) for row in rows for start, _ in Sliding(40, every_s=1).spans(row["at"])}
    assert sorted((result.key, result.start) for result in results) == sorted(windows)
    for key, value, start, end in results:
        own = [row["n"] for row in rows if row["key"] == key and start <= row["at"] < end]
        assert list(value.values()) == [len(own), sum(own), min(own), max(own), sum(own) / len(own), own[0], own[-1]]


@pytest.mark.parametrize(
    "values", [[0.1, 0.7, 1e16], [1, 1.0, 0.3, nan, None], [2, True, Decimal("0.1"), 0.5]], ids=str
)
def test_a_memo_changes_no_result_whichever_panes_are_replaced(values):
    draw = random.Random(1)
    aggregate = Several(AGGREGATES)
    aggregate.open(None)
    panes = []
    memo = []
    for _ in range(200):
        pane = aggregate.partial_at(draw.randrange(5), {"n": draw.choice(values)})
        position = draw.randint(0, len(panes))
        panes[position : position + draw.randrange(2)] = [pane]
        del panes[:-8]
        by_parts = {
            slot: reduce(part.merged, [each[slot] for each in panes if each[slot] is not None], None)
            for slot, part in aggregate.parts.items()
        }
        assert repr(aggregate.merge_all(None, panes, memo)) == repr(by_parts)
        assert repr(reduce(aggregate.merged, panes)) == repr(by_parts)


def test_a_slot_that_one_pane_lacks_is_missing():
    aggregate = Several({"rows": "count", "total": ("n", "sum")})
    whole = {"count()": 1, "sum(n)": 5}
    older = {"count()": 1}
    assert aggregate.merge_all(whole, [whole, older], []) == {"count()": 3}
    assert aggregate.merge_all(older, [whole, whole], []) == {"count()": 3}
    aggregate.open(None)
    assert aggregate.add_at(older, 0.0, {"n": 5}) == {"count()": 2}
    assert merge_slots(aggregate.parts, whole, older) == {"count()": 2}


@pytest.mark.parametrize("kind", [Sliding(10, every_s=3), Sliding(1, every_s=0.1, offset_s=0.03)], ids=str)
def test_a_pane_opens_the_windows_that_its_neighbour_is_not_in(kind):
    draw = random.Random(1)
    panes = SlidingPanes(kind)
    for _ in range(300):
        time = round(draw.uniform(-2, 2) * kind.size_s, 2)
        known = draw.choice([-inf, round(draw.uniform(-2, 2) * kind.size_s, 2)])
        expected = [(start, end) for start, end in kind.spans(time) if not start <= known < end]
        assert panes.windows_without(panes.pane_of(time), known) == expected
