"""Rows that are exactly a fractional bound apart are treated as at a whole one, although Unix times are rounded."""

import pytest

from rainband import Sessions, Tumbling
from rainband.streams import StreamBuilder, run_stream

START_MS = 1_700_000_000_000
ROWS = 20


def read(builder, name, every_ms, shift_ms=0, key=lambda number: number):
    rows = [{"id": key(number), "at": (START_MS + number * every_ms + shift_ms) / 1000} for number in range(ROWS)]
    return builder.source(rows, event_time="at", name=name).key_by("id")


@pytest.mark.parametrize(
    ("within_s", "shift_ms", "expected"),
    [
        ((0, 0.2), 200, ROWS),
        ((0, 0.2), 201, 0),
        ((-0.3, -0.1), -300, ROWS),
        ((0.1, 1), 100, ROWS),
        ((1e-9, 1), 0, 0),
        ((0, 1 - 1e-9), 1000, 0),
    ],
)
def test_both_bounds_of_a_join_are_inclusive(within_s, shift_ms, expected):
    builder = StreamBuilder("calls")
    pairs = read(builder, "requests", 1001).left_join(read(builder, "answers", 1001, shift_ms), within_s, 0)
    assert sorted(pair.right is not None for pair in run_stream(pairs)) == [bool(expected)] * ROWS


def test_the_result_of_a_window_stays_just_before_its_end():
    ticks = read(StreamBuilder("ticks"), "ticks", 500, key=bool)
    counts = ticks.window(Tumbling(0.5), 0).count().key_by(lambda counted: counted.key)
    pairs = run_stream(ticks.join(counts, (-0.5, 0), 0))
    assert {pair.left["at"] - pair.right.end for pair in pairs} == {0}


@pytest.mark.parametrize(("every_ms", "expected"), [(200, ROWS), (199, 1)])
def test_a_row_that_is_exactly_a_gap_later_starts_a_new_session(every_ms, expected):
    ticks = read(StreamBuilder("ticks"), "ticks", every_ms, key=lambda number: "all")
    assert len(run_stream(ticks.window(Sessions(0.2), 0).count())) == expected
