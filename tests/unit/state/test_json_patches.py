"""The JSON of an edit changes what it names, at every depth, and nothing else."""

import copy
from collections import Counter, deque
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from typing import NamedTuple, TypedDict

import attrs
import msgspec
import pydantic
import pytest

from rainband.state.json_patches import PatchError, apply_patch


@dataclass(frozen=True, slots=True)
class Plain:
    balance: Decimal = Decimal(0)
    limit: int = 100


class Packed(msgspec.Struct, frozen=True):
    balance: Decimal = Decimal(0)
    limit: int = 100


class Validated(pydantic.BaseModel, frozen=True):
    balance: Decimal = Decimal(0)
    limit: int = 100


@attrs.frozen
class Attributed:
    balance: Decimal = Decimal(0)
    limit: int = 100


class Named(NamedTuple):
    balance: Decimal = Decimal(0)
    limit: int = 100


class Address(TypedDict):
    city: str
    since: date | None


@dataclass
class Customer:
    account: object
    visits: int = 0
    spare: Plain | None = None
    address: Address | None = None
    cards: list[Plain] = field(default_factory=list)

    def __post_init__(self):
        self.visits += 1


KINDS = [Plain, Packed, Validated, Attributed, Named]
PLACES = {
    "alone": (lambda value: value, lambda patch: patch),
    "in an object": (lambda value: Customer(value, 7), lambda patch: {"account": patch}),
    "in dicts": (lambda value: {"a": {1: value, 2: None}, "b": 1}, lambda patch: {"a": {"1": patch}}),
}


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("kind", KINDS)
def test_other_fields_stay_and_wrong_ones_are_refused(kind, place):
    wrap, wrap_patch = PLACES[place]
    stored = wrap(kind(balance=Decimal(120), limit=1))
    before = copy.deepcopy(stored)
    assert apply_patch(stored, wrap_patch({"limit": 500})) == wrap(kind(balance=Decimal(120), limit=500))
    assert apply_patch(stored, wrap_patch({"balance": "0.10"})) == wrap(kind(balance=Decimal("0.10"), limit=1))
    with pytest.raises(PatchError, match="has no field 'limt', but only balance, limit"):
        apply_patch(stored, wrap_patch({"limt": 500}))
    with pytest.raises(PatchError, match="limit: Expected `int`"):
        apply_patch(stored, wrap_patch({"limit": "high"}))
    assert stored == before


@pytest.mark.parametrize("kind", [Plain, Packed, Validated, Attributed])
def test_new_objects_get_the_class_of_their_neighbors(kind):
    assert apply_patch({"a": kind()}, {"b": {"limit": 5}}) == {"a": kind(), "b": kind(limit=5)}
    assert apply_patch([kind()], [{"balance": "1", "limit": 5}]) == [kind(balance=Decimal(1), limit=5)]
    with pytest.raises(PatchError, match=r"at b: .* has no field 'limt'"):
        apply_patch({"a": kind()}, {"b": {"limt": 5}})
    with pytest.raises(PatchError, match="also needs the field 'balance'"):
        apply_patch([kind()], [{"limit": 5}])


@pytest.mark.parametrize(
    ("stored", "patch", "patched"),
    [
        ({"a": 1, "b": 2, "c": None}, {"a": 2.5, "b": None, "c": "x", "d": [1]}, {"a": 2.5, "c": "x", "d": [1]}),
        ({date(2026, 3, 1): Decimal(1)}, {"2026-03-01": "2"}, {date(2026, 3, 1): Decimal(2)}),
        (Counter(a=1, b=2), {"a": 5}, Counter(a=5, b=2)),
        (deque([Decimal(1)], 2), ["2", "3"], deque([Decimal(2), Decimal(3)], 2)),
        ({1}, [2], {2}),
        ((1, date(2026, 3, 1)), [2, "2026-03-02"], (2, date(2026, 3, 2))),
        ([], [1, "a"], [1, "a"]),
        (float("nan"), 1, 1.0),
        (Customer(0), {"spare": {"limit": 5}}, Customer(0, spare=Plain(limit=5))),
        (Customer(0, spare=Plain()), {"spare": None}, Customer(0)),
        (
            Customer(0, address={"city": "Ulm", "since": date(2026, 3, 1)}),
            {"address": {"since": None}},
            Customer(0, address={"city": "Ulm", "since": None}),
        ),
    ],
)
def test_values_keep_their_types(stored, patch, patched):
    assert repr(apply_patch(stored, patch)) == repr(patched)


@pytest.mark.parametrize(
    ("stored", "patch", "problem"),
    [
        (1, 2.5, "Expected `int`"),
        ({1: 1}, {"one": 1}, "at one: Expected"),
        (object(), {"a": 1}, "JSON cannot express"),
        ([Decimal(1), date(2026, 3, 1)], ["1"], "JSON cannot express"),
        (Named(), [1], "also needs the field 'limit'"),
        (Customer(0), {"spare": {"limt": 5}}, "at spare: Plain has no field"),
        (Customer(0), {"cards": [{"balance": 1, "limit": 1, "pin": 1}]}, "at cards.0: Plain has no field 'pin'"),
        (Customer(0), {"address": {"city": "Ulm", "since": None, "zip": 1}}, "no field 'zip'"),
        (Customer(0, address={"city": "Ulm", "since": None}), {"address": {"town": "Ulm"}}, "no field 'town'"),
    ],
)
def test_what_does_not_fit_is_refused(stored, patch, problem):
    with pytest.raises(PatchError, match=problem):
        apply_patch(stored, patch)
