"""Overlapping count windows read a named field once, and give what a function of each row gives."""

from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from random import Random

import pytest

from rainband import Last, ListEditor, run_topology
from rainband.state.backend.collections import ListTable
from rainband.state.backend.tables import FOREVER, Call
from rainband.streams import StreamBuilder, run_stream

VALUES = {
    "floats": [0.1, 1e16, -1e16, 0.7, -0.0],
    "ints": [1, -7, 1 << 70, True],
    "mixed": [1, 1.0, 0.3, float("nan"), (1 << 53) + 1],
    "decimals": [Decimal("0.10"), Decimal("1e40"), 3, 0.1],
    "durations": [timedelta(1), timedelta(seconds=1)],
    "bad": [*range(9), None, timedelta(1)],
}


@pytest.mark.slow
@pytest.mark.parametrize("window", [Last(6, every=1), Last(9, every=4)])
@pytest.mark.parametrize("method", ["sum", "mean", "min", "max"])
def test_a_field_gives_the_results_of_a_function(method, window):
    dice = Random(1)
    rows = [{"kind": kind, "n": dice.choice(values)} for _ in range(30) for kind, values in VALUES.items()]
    results = {"field": [], "function": []}
    for name, pick in {"field": "n", "function": lambda row: row["n"]}.items():
        builder = StreamBuilder("job")
        windows = builder.source(range(len(rows))).map(rows.__getitem__).key_by("kind").window(window)
        component = getattr(windows, method)(pick).component()
        emitted = run_topology(builder.create_topology(), raise_errors=False).emitted(*component)
        results[name] = sorted([(row[0], repr(row[1])) for row in emitted], key=lambda row: row[0])
    assert results["field"] == results["function"]
    assert {kind for kind, _ in results["field"]} == VALUES.keys()


@dataclass
class Price:
    cents: int
    rate = 1

    @property
    def converted(self):
        return self.cents * Price.rate


def raise_rate(result):
    Price.rate += 1
    return result.value


@pytest.mark.parametrize("pick", ["converted", lambda price: price.converted])
def test_properties_and_functions_run_for_each_window(monkeypatch, pick):
    monkeypatch.setattr(Price, "rate", 1)
    builder = StreamBuilder("job")
    prices = builder.source([1] * 8).map(Price).key_by("cents")
    component = prices.window(Last(6, every=1)).sum(pick).map(raise_rate).component()
    emitted = run_topology(builder.create_topology()).emitted(*component)
    assert [row[0] for row in emitted] == [1, 4, 9, 16, 25, 36, 42, 48]


def test_remembered_values_belong_to_their_items_and_count_until_their_row_is_evicted():
    table = ListTable("items", Call("bolt"), None, FOREVER, shared=False)
    editor = ListEditor(table)
    row = table.rows.row("ann")
    items = [object() for _ in range(101)]
    table.call.begin("ann", 0.0)
    editor._remember(items, [0.5] * 100)
    assert editor._recall([*items[1:], object()]) == [0.5] * 100
    assert editor._recall(items) == editor._recall([*items[1:-1], object()]) == []
    assert table.memory_beside(row) > 800
    table.evicted(row)
    assert table.memory_beside(row) == 0


@pytest.mark.parametrize(("method", "expected"), [("first", [1, 1, 1, 1, 1, 2, 3]), ("last", [1, 2, 3, 4, 5, 6, 7])])
def test_first_and_last_of_scalars_work_in_windows_that_overlap_widely(method, expected):
    windows = StreamBuilder("job").source(range(1, 8)).window(Last(5, every=1))
    assert [window.value for window in run_stream(getattr(windows, method)())] == expected
