"""Streams with untidy values and functions that fail."""

from datetime import date
from functools import partial
from itertools import permutations
from math import isnan, nan

import numpy as np
import pytest

from rainband import InvalidTopology, Last, Sliding, Tumbling, complete_topology
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream


def keyed(values):
    """One key, with a pair (time, value) for each second."""
    return StreamBuilder("t").source(list(enumerate(values)), event_time=lambda pair: pair[0]).key_by(len)


def value(pair):
    return pair[1]


def price(*arguments):
    raise KeyError("price")


@pytest.mark.slow
@pytest.mark.parametrize(("method", "expected"), [("min", 1.0), ("max", 5.0)])
def test_min_and_max_skip_nan_wherever_it_comes(method, expected):
    for values in permutations([1.0, nan, 5.0]):
        results = run_stream(getattr(keyed(values).window(Sliding(4, 2), lateness_s=0), method)(value))
        assert [result.value for result in results if result.start == 0] == [expected]
    assert isnan(run_stream(getattr(keyed([nan]), method)(value))[0][1])


def test_sums_of_numpy_scalars_do_not_overflow():
    assert run_stream(keyed(np.array([200, 200], np.uint8)).sum(value))[-1] == (2, 400)
    assert run_stream(keyed(np.array([True, True, False, True])).mean(value))[-1] == (2, 0.75)


def test_a_first_date_is_not_kept_as_a_sum():
    assert run_stream(keyed([date(2020, 1, 1), 1, 2]).sum(value), raise_errors=False) == [(2, 1), (2, 3)]


def test_a_bad_element_fails_alone_in_a_window_of_the_last():
    results = run_stream(keyed([1, None, 2, 3, 4, 5, 6]).window(Last(3)).sum(value), raise_errors=False)
    assert [result.value for result in results] == [6, 15]


@pytest.mark.parametrize(
    ("step", "note"),
    [
        (lambda: keyed([1]).window(Tumbling(1), lateness_s=0).sum(price), "in the function 'price' of sum()"),
        (lambda: keyed([1]).aggregate(0, price, name="total"), "in the function 'price' of aggregate()"),
        (lambda: keyed([1]).first().flat_map(len), "in the step 'len'"),
        (lambda: keyed([1]).first().flat_map(partial(map, price)), "in the step 'map'"),
    ],
)
def test_an_error_names_the_function(step, note):
    with pytest.raises((KeyError, TypeError)) as raised:
        run_stream(step())
    assert note in raised.value.__notes__


def test_swapped_arguments_of_aggregate_are_refused():
    with pytest.raises(InvalidTopology, match="given 0, which is not a function"):
        keyed([1]).aggregate(price, 0)


def test_top_has_the_elements_that_came_too_late():
    builder = keyed([]).window(Tumbling(10), lateness_s=0).top(1, name="hot").builder
    letters = run_stream(builder.stream("hot", stream="late"), {"source": [(50, "new"), (0, "old")]})
    assert [letter["values"] for letter in letters] == [(2, (0, "old"))]


def test_a_late_tuple_is_shown_with_its_fields():
    builder = StreamBuilder("t")
    rows = builder.source(IterableSpout([], outputs=("page", "at"), event_time="at"))
    rows.key_by("page").window(Tumbling(10), lateness_s=0).count()
    late = builder.stream("count", stream="late")
    late.print()
    given, expected = {"source": [("new", 50), ("old", 0)]}, [("old", {"page": "old", "at": 0})]
    assert [letter["values"] for letter in run_stream(late, given)] == expected
    assert [row[2] for row in complete_topology(builder.create_topology(), given).executed("print")] == expected


def test_dead_letters_can_be_read_from_a_step_before_all_state():
    builder = StreamBuilder("t")
    builder.source([7]).map(price).key_by(str).count()
    assert [letter["values"] for letter in run_stream(builder.stream("price", stream="dead_letters"))] == [(7,)]


def test_an_object_is_prepared_behind_a_partial_and_for_batches():
    class Repeat:
        async def prepare(self, context):
            self.times = 2

        def __call__(self, given):
            return given * self.times

    numbers = StreamBuilder("t").source([3])
    assert run_stream(numbers.map(partial(Repeat()))) == [6]
    assert run_stream(numbers.map_batches(Repeat())) == [3, 3]
