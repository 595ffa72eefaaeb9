"""Histograms: quantiles are 2 % exact, sums and differences are exact."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rainband.core.metrics.histogram import CallTimes, Histogram, added, bucket_of, quantile, since, value_of

VALUES = st.lists(st.floats(1e-8, 1e9), min_size=1, max_size=200)


def histogram_of(values: list[float]) -> dict[int, int]:
    histogram = Histogram()
    for value in values:
        histogram.add(value, 1)
    return histogram.counts()


@given(VALUES, st.floats(0.0, 1.0))
def test_a_quantile_is_at_most_two_percent_from_the_true_one(values: list[float], share: float) -> None:
    ordered = sorted(values)
    truth = next(value for rank, value in enumerate(ordered, 1) if rank >= share * len(ordered))
    assert quantile(histogram_of(values), share) == pytest.approx(truth, rel=0.02)


@pytest.mark.slow
@given(VALUES, VALUES)
def test_histograms_add_up_and_are_told_apart_again(first: list[float], second: list[float]) -> None:
    both = histogram_of([*first, *second])
    assert added([histogram_of(first), histogram_of(second)]) == both
    assert since(both, histogram_of(first)) == histogram_of(second)


def test_a_run_of_equal_values_is_counted_like_others() -> None:
    histogram = Histogram()
    histogram.add(0.5, 3)
    histogram.add(0.5, 4)
    assert histogram.counts() == {bucket_of(0.5): 7}
    histogram.add(0.5, 1)
    histogram.add(2.0, 1)
    assert histogram.counts() == {bucket_of(0.5): 8, bucket_of(2.0): 1}


def test_what_is_too_small_or_too_large_has_a_bucket_too() -> None:
    assert value_of(bucket_of(0.0)) == value_of(bucket_of(-1.0)) == 0.0
    assert value_of(bucket_of(1e300)) == pytest.approx(1e18, rel=0.1)


def test_nothing_has_no_quantile() -> None:
    assert quantile({}, 0.99) == 0.0


def times_of(*pieces: tuple[int, float]) -> dict[int, int]:
    """What is counted for one turn of (calls, seconds)."""
    times = CallTimes()
    for calls, seconds in pieces:
        times.took(calls, seconds)
    times.end_turn()
    return times.counts()


def test_slow_calls_are_asked_for_one_by_one() -> None:
    times = CallTimes()
    assert not times.took(1, 0.00001)
    assert times.took(8, 0.1)


def test_quick_calls_count_with_their_average() -> None:
    assert times_of((1, 0.000004), (7, 0.000012)) == {bucket_of(0.000002): 8}


def test_one_slow_call_among_quick_ones_does_not_make_them_slow() -> None:
    assert times_of((1, 0.00001), (8, 0.00001 * 7 + 0.3)) == {bucket_of(0.00001): 8, bucket_of(0.3): 1}


def test_a_slow_batch_is_shared_by_its_tuples() -> None:
    assert times_of((100, 0.1)) == {bucket_of(0.001): 100}
