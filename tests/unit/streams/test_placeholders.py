"""A `merge` that ignores one of its values loses no element, and a real one keeps its shortcuts."""

import operator
from functools import partial, wraps

import pytest

from kit.refusals import refusals_of
from rainband import Sessions, Sliding, Tumbling
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running.aggregation.built_in import Custom


def add_one(count, _):
    return count + 1


def discard(one, other):
    del other
    return one


def refuse(one, other):
    raise NotImplementedError


class Merger:
    def __call__(self, one, other):
        return one

    def keep(self, one, other):
        return one

    def add(self, one, other):
        return one + other


@wraps(discard)
def decorated(*values):
    return sum(values)


class Compiled:
    """Like a Cython function: a routine whose code object names its arguments, and does not read them."""

    __code__ = refuse.__code__

    def __get__(self, instance, owner):
        return self

    def __call__(self, one, other):
        return one + other


PLACEHOLDERS = {
    "older": lambda one, other: one,
    "newer": lambda one, other: other,
    "copy": lambda one, other: int(one),
    "constant": lambda *_: 0,
    "deleted": discard,
    "raises": refuse,
    "object": Merger(),
    "method": Merger().keep,
    "partial": partial(lambda scale, one, other: one * scale, 1),
}
REAL = {
    "built-in": max,
    "operator": operator.add,
    "conditional": lambda one, other: other if one is None else one,
    "comprehension": lambda one, other: [item + other[0] for item in one],
    "inner function": lambda one, other: one + sum(other for _ in "a"),
    "any number": lambda *values: sum(values),
    "method": Merger().add,
    "partial": partial(lambda unused, one, other: one + other, 1),
    "decorated": decorated,
    "compiled": Compiled(),
}


def numbers(times):
    return StreamBuilder("job").source(list(times), event_time=float)


@pytest.mark.parametrize("name", PLACEHOLDERS)
def test_a_placeholder_is_recognized(name):
    assert Custom(0, add_one, PLACEHOLDERS[name]).has_placeholder()


@pytest.mark.parametrize("name", REAL)
def test_a_real_merge_is_no_placeholder(name):
    assert not Custom(0, add_one, REAL[name]).has_placeholder()


def test_keeping_the_newer_value_is_real_if_add_does_the_same():
    assert Custom(None, lambda _, element: element, lambda old, new: new).can_combine()


@pytest.mark.parametrize("name", ["older", "newer", "constant"])
@pytest.mark.parametrize("kind", [Tumbling(60), Sliding(60, every_s=10), None], ids=str)
def test_a_placeholder_loses_no_element(kind, name):
    if kind is None:
        counts = numbers(range(50)).key_by(type_name).aggregate(0, add_one, PLACEHOLDERS[name]).final()
    else:
        counts = numbers(range(50)).window(kind, 0).aggregate(0, add_one, PLACEHOLDERS[name])
    assert max(result[1] for result in run_stream(counts)) == 50


def type_name(element):
    return type(element).__name__


@pytest.mark.parametrize("in_place", [False, True])
@pytest.mark.parametrize(("merge", "count"), [(discard, 1), (operator.add, 0)])
def test_sessions_refuse_a_placeholder(merge, count, in_place):
    sessions = numbers([0]).window(Sessions(5), 100).aggregate(0, add_one, merge, in_place=in_place)
    problems = refusals_of(sessions.builder.create_topology())
    assert ["ignores one of their values" in problem for problem in problems] == [True] * count
