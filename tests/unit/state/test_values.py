"""Values of every form are copied, compared and checked as `copy` and `pickle` would."""

import copy
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass
from datetime import datetime, tzinfo
from typing import Any, NamedTuple

import attrs
import msgspec
import numpy
import pydantic
import pytest

from rainband.state.copying.class_forms import OPAQUE, form_of
from rainband.state.copying.values import copied, deep_copied, problem_of, same


class Plain:
    def __init__(self, part):
        self.part = part


class Slotted:
    __slots__ = ("__part", "unset")

    def __init__(self, part):
        self.__part = part


@dataclass(frozen=True, slots=True)
class Frozen:
    part: Any


@attrs.define
class Attrs:
    part: Any


class Struct(msgspec.Struct, frozen=True):
    part: Any


class Record(NamedTuple):
    part: Any


class Model(pydantic.BaseModel, extra="allow"):
    part: Any = None


class Root(pydantic.RootModel):
    root: Any


class Cached(Plain):
    def __getstate__(self):
        return {"part": None}


HOLDERS = {
    **{kind.__name__: kind for kind in (Plain, Slotted, Frozen, Attrs, Struct, Record, Root)},
    "field": lambda part: Model(part=part),
    "extra": lambda part: Model(other=part),
    "deque": lambda part: deque([1, part], maxlen=3),
    "Counter": lambda part: Counter({"a": 1, "b": part}),
    "defaultdict": lambda part: defaultdict(list, a=part),
    "OrderedDict": lambda part: OrderedDict(a=part),
    "key": lambda part: Plain({"a": [], Plain(part): 1, "b": 2}),
    "nested": lambda part: [{"a": (Plain((Plain(part),)),)}],
    "objects": lambda part: numpy.array([Plain(part)]),
}


@pytest.mark.parametrize("hold", HOLDERS.values(), ids=HOLDERS)
def test_each_part_is_copied_compared_and_checked(hold):
    part = [1]
    value = hold(part)
    made = copied(value)
    assert same(made, value)
    assert same(made, copy.deepcopy(value))
    part[0] = True
    assert not same(made, value)
    assert problem_of(value) == ""
    part.append(lambda: 0)
    assert "cannot be pickled" in problem_of(value)


@dataclass(frozen=True)
class FrozenWithDict:
    part: Any


@pytest.mark.parametrize("hold", [Plain, FrozenWithDict, HOLDERS["Counter"], HOLDERS["defaultdict"]])
def test_the_copy_of_a_flat_value_is_independent(hold):
    value = hold(1)
    made = copied(value)
    assert same(made, value)
    (made if isinstance(made, dict) else vars(made))["added"] = 2
    assert same(value, hold(1))


def test_a_mapping_that_contains_itself_keeps_its_cycle():
    value = defaultdict(int)
    value["self"] = value
    made = copied(value)
    assert made["self"] is made is not value


def test_only_classes_with_hooks_are_left_to_copy_and_pickle():
    kinds = [Plain, Slotted, Frozen, Attrs, Struct, Record, Model, numpy.ndarray, numpy.float64, Cached, ValueError]
    assert [kind for kind in kinds if form_of(kind).shape == OPAQUE] == [Cached, ValueError]
    assert copied(Cached([1])).part is None
    assert problem_of(Cached(lambda: 0)) == ""


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (deque(maxlen=1), deque(maxlen=2)),
        (defaultdict(int), defaultdict(list)),
        (Counter("ab"), Counter("ba")),
        ({1}, {1.0}),
        ({1: 1}, {1: True}),
        ({1: 1}, {True: 1}),
        ({1: 2, 2: 1}, {2: 1, 1: 2}),
        (Model(), Model(part=None)),
        (numpy.zeros(2), -numpy.zeros(2)),
        (numpy.zeros(2), numpy.zeros(2, int)),
        (numpy.zeros((1, 2)), numpy.zeros((2, 1))),
    ],
)
def test_small_differences_count(one, other):
    assert same(copied(one), one)
    assert not same(copied(one), other)


@pytest.mark.parametrize("kind", [set, dict.fromkeys, lambda parts: dict(enumerate(parts))])
@pytest.mark.parametrize("last", [1.0, True, "1", 2])
def test_one_replaced_part_of_a_large_table_in_an_object_counts(kind, last):
    value = Plain(kind([*range(100, 400), 1]))
    assert same(copied(value), value)
    assert not same(Plain(kind([*range(100, 400), last])), value)
    assert "cannot be pickled" in problem_of(Plain(kind([*range(100, 400), lambda: last])))


def test_a_reordered_ordered_dict_differs():
    before = OrderedDict(a=1, b=2)
    after = copied(before)
    after.move_to_end("a")
    assert not same(after, before)


@pytest.mark.parametrize("kind", [set, dict.fromkeys, Counter])
@pytest.mark.parametrize("size", [1, 9, 300])
def test_a_table_with_removed_entries_is_scanned_to_its_end(kind, size):
    value = kind(range(2 * size))
    remove = value.remove if kind is set else value.pop
    for key in range(size):
        remove(key)
    changed = copied(value)
    assert same(changed, value)
    assert same(value, changed)
    remove(2 * size - 1)
    part = Plain(lambda: 0)
    if kind is set:
        value.add(part)
    else:
        value[-1] = part
    assert not same(changed, value)
    assert not same(value, changed)
    assert part not in (copied(value) if kind is set else copied(value).values())
    assert "cannot be pickled" in problem_of(value)


def test_shared_parts_and_cycles_keep_their_structure():
    shared = []
    value = Plain([shared, Record(shared)])
    shared.append(value)
    made = copied(value)
    assert made.part[0] is made.part[1].part
    assert made.part[0][0] is made
    assert same(made, value)
    assert problem_of(value) == ""
    first, second = deep_copied([shared, shared])
    assert first is second is not shared


def test_a_graph_with_a_billion_paths_is_not_walked_along_each():
    value = Plain(None)
    for _ in range(30):
        value = Plain(value)
        value.twin = value.part
    assert same(copied(value), value)
    assert problem_of(value) == ""


def test_classes_that_pickle_cannot_find_are_refused():
    class Local(Plain):
        pass

    class Zone(tzinfo):
        pass

    for part in (Local(1), defaultdict(Local), defaultdict(lambda: 0), datetime(2026, 1, 1, tzinfo=Zone())):
        assert "cannot be pickled" in problem_of(Plain(part))
