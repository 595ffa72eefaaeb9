"""Windows, sessions, joins and timers against naive programs that see all rows at once.

Any rows in any disorder, over one to four tasks on one to three workers: as long as the disorder is within the
lateness, the result is that of the sorted list, and nothing is late.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rainband import (
    JoinBolt,
    ReliableSpout,
    Sessions,
    Sliding,
    StatefulBolt,
    TopologyBuilder,
    Tumbling,
    Tuple,
    Window,
    WindowedBolt,
    complete_topology,
)

Row = tuple[str, int, int]  # key, time, number

LATENESS = 20
KEYS = "abc"
PLACES = st.tuples(st.integers(1, 4), st.integers(1, 3), st.integers(0, 99))  # tasks, workers, seed
TIMES = st.lists(st.tuples(st.sampled_from(KEYS), st.integers(0, 150), st.integers(0, LATENESS)), max_size=25)

few = settings(max_examples=25, deadline=None, suppress_health_check=[HealthCheck.too_slow])


def disordered(rows: list[tuple[str, int, int]]) -> list[Row]:
    """Rows that come at most LATENESS after one that is younger."""
    ordered = sorted(rows, key=lambda row: row[1] + row[2])
    return [(key, time, number) for number, (key, time, _) in enumerate(ordered)]


class Rows(ReliableSpout):
    outputs = ("key", "at", "number")
    event_time = "at"

    def next_tuple(self) -> None:
        self.finish()


class Kept(WindowedBolt):
    outputs = ("key", "start", "end", "numbers")
    lateness_s = LATENESS

    def __init__(self, window: Any) -> None:
        self.window = window

    def execute_window(self, window: Window) -> None:
        self.emit([*self.key, window.start, window.end, sorted(tup["number"] for tup in window.tuples)])


def run(bolt: StatefulBolt, rows: list[Row], place: tuple[int, int, int]) -> Any:
    tasks, workers, seed = place
    builder = TopologyBuilder("reference", config={"topology.workers": workers})
    builder.set_spout("rows", Rows())
    builder.set_bolt("bolt", bolt, parallelism=tasks).fields_grouping("rows", ["key"])
    done = complete_topology(builder.create_topology(), sources={"rows": rows}, seed=seed)
    return done


def by_window(spans: Any, rows: list[Row]) -> list[tuple[Any, ...]]:
    found: dict[tuple[Any, ...], list[int]] = defaultdict(list)
    for key, time, number in rows:
        for span in spans(time):
            found[key, *span].append(number)
    return sorted((*place, sorted(numbers)) for place, numbers in found.items())


@pytest.mark.slow
@few
@given(TIMES, PLACES)
def test_tumbling_windows(times: list[Any], place: Any) -> None:
    rows = disordered(times)
    done = run(Kept(Tumbling(10)), rows, place)
    assert sorted(done.emitted("bolt")) == by_window(lambda time: [(time // 10 * 10, time // 10 * 10 + 10)], rows)
    assert done.late("bolt") == []


@pytest.mark.slow
@few
@given(TIMES, PLACES)
def test_sliding_windows(times: list[Any], place: Any) -> None:
    rows = disordered(times)
    done = run(Kept(Sliding(30, every_s=10)), rows, place)

    def spans(time: int) -> list[tuple[int, int]]:
        return [(start, start + 30) for start in range(time // 10 * 10 - 20, time + 1, 10)]

    expected = by_window(spans, rows)
    assert sorted(done.emitted("bolt")) == expected


@pytest.mark.slow
@few
@given(TIMES, PLACES)
def test_sessions(times: list[Any], place: Any) -> None:
    rows = disordered(times)
    done = run(Kept(Sessions(gap_s=15)), rows, place)
    expected = []
    for key in KEYS:
        session: list[Row] = []
        for row in [*sorted((row for row in rows if row[0] == key), key=lambda row: row[1]), (key, 10**9, -1)]:
            if session and row[1] - session[-1][1] >= 15:
                expected.append((key, session[0][1], session[-1][1] + 15, sorted(number for *_, number in session)))
                session = []
            session.append(row)
    assert sorted(done.emitted("bolt")) == sorted(expected)
    assert done.late("bolt") == []


class InOrder(StatefulBolt):
    outputs = ("key", "what", "at")
    in_order = True
    lateness_s = LATENESS

    def execute(self, tup: Tuple) -> None:
        self.emit([*self.key, "row", tup.time])
        self.set_timer(tup.time + 12)

    def on_timer(self, at: float, name: str) -> None:
        self.emit([*self.key, "timer", at])


@pytest.mark.slow
@few
@given(TIMES, PLACES)
def test_rows_and_timers_in_order(times: list[Any], place: Any) -> None:
    rows = disordered(times)
    done = run(InOrder(), rows, place)
    for key in KEYS:
        expected: list[tuple[str, str, float]] = []
        timer: float | None = None
        for _, time, _ in sorted((row for row in rows if row[0] == key), key=lambda row: row[1]):
            if timer is not None and timer < time:
                expected.append((key, "timer", timer))
            expected.append((key, "row", time))
            timer = time + 12
        if timer is not None:
            expected.append((key, "timer", timer))
        assert [row for row in done.emitted("bolt") if row[0] == key] == expected


class Pairs(JoinBolt):
    outputs = ("key", "left", "right")
    left, right = "lefts", "rights"
    within_s = (-5, 12)
    lateness_s = LATENESS

    def match(self, left: Tuple, right: Tuple) -> None:
        self.emit([*self.key, left["number"], right["number"]])

    def unmatched(self, tup: Tuple) -> None:
        self.emit([*self.key, tup.component, tup["number"]])


@pytest.mark.slow
@few
@given(TIMES, TIMES, PLACES)
def test_joins(left_times: list[Any], right_times: list[Any], place: Any) -> None:
    tasks, workers, seed = place
    lefts, rights = disordered(left_times), disordered(right_times)
    builder = TopologyBuilder("joins", config={"topology.workers": workers})
    builder.set_spout("lefts", Rows())
    builder.set_spout("rights", Rows())
    bolt = builder.set_bolt("pairs", Pairs(), parallelism=tasks)
    bolt.fields_grouping("lefts", ["key"]).fields_grouping("rights", ["key"])
    done = complete_topology(builder.create_topology(), sources={"lefts": lefts, "rights": rights}, seed=seed)
    pairs = [
        (key, one, other)
        for key, left, one in lefts
        for name, right, other in rights
        if name == key and -5 <= right - left <= 12
    ]
    alone = [(key, "lefts", number) for key, _, number in lefts if (key, number) not in {pair[:2] for pair in pairs}]
    found = {(key, other) for key, _, other in pairs}
    alone += [(key, "rights", number) for key, _, number in rights if (key, number) not in found]
    assert sorted(done.emitted("pairs"), key=repr) == sorted([*pairs, *alone], key=repr)
    assert done.late("pairs") == []


@pytest.mark.slow
@few
@given(st.lists(st.tuples(st.sampled_from(KEYS), st.integers(0, 150)), max_size=25), PLACES)
def test_late_is_what_comes_after_its_window_has_closed_and_nothing_else(times: list[Any], place: Any) -> None:
    rows = [(key, time, number) for number, (key, time) in enumerate(times)]
    done = run(Kept(Tumbling(10)), rows, place)
    in_time: list[Row] = []
    late: list[Row] = []
    clock = float("-inf")
    for row in rows:
        (late if row[1] // 10 * 10 + 10 <= clock else in_time).append(row)
        clock = max(clock, row[1] - LATENESS)
    assert sorted(done.late("bolt")) == sorted(late)
    expected = by_window(lambda time: [(time // 10 * 10, time // 10 * 10 + 10)], in_time)
    assert sorted(done.emitted("bolt")) == expected
