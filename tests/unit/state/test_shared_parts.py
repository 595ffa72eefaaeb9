"""`map_with_state` keeps its state apart from its result, and copies the state a second time only if it must."""

from collections import deque
from dataclasses import dataclass

import msgspec
import pytest
from pydantic import BaseModel

from rainband.state.copying.input_copies import copy_input
from rainband.state.copying.shared_parts import find_shared, find_within, list_mutable_parts
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.running import chain as links

UNKNOWN = {"name": "?"}


@dataclass
class Box:
    content: object


@dataclass(slots=True)
class SlottedBox:
    content: object


class StructBox(msgspec.Struct):
    content: object


class ModelBox(BaseModel):
    content: object


WRAPPERS = [
    lambda part: part,
    lambda part: {"part": [part]},
    lambda part: (1, part),
    lambda part: deque([part]),
    Box,
    SlottedBox,
    StructBox,
    lambda part: ModelBox(content=part),
]


@pytest.mark.parametrize("wrap", WRAPPERS)
def test_only_a_part_with_a_second_owner_is_shared(wrap):
    state, result = [[1], [2]], [wrap([3])]
    assert find_shared(list_mutable_parts([result[0]])) == set()
    result = [wrap(state[0])]
    assert find_shared(list_mutable_parts([result[0]])) == {id(state[0])}
    assert find_within(wrap(state), {id(state[0]), id(UNKNOWN)}) == {id(state[0])}


def test_a_value_may_contain_itself():
    loop = []
    loop.append(loop)
    assert len(list_mutable_parts([loop])) == 1
    assert find_within(loop, {id(UNKNOWN)}) == set()


def remember(orders, number):
    orders = [*orders, [number]]
    return orders, {"first": orders[0]}


def remember_unknown(orders, number):
    orders, result = remember(orders, number)
    return orders, result | {"customer": UNKNOWN}


async def remember_later(orders, number):
    return remember(orders, number)


def spoil(result):
    result["first"].append(0)
    return result["first"], result.get("customer", UNKNOWN) is UNKNOWN


@pytest.mark.parametrize("function", [remember, remember_unknown, remember_later])
def test_a_step_cannot_modify_the_state_through_the_result(function):
    results = StreamBuilder("orders").source([1, 2, 3]).key_by(bool).map_with_state(function, start=list)
    assert list(run_stream(results.map(spoil))) == [([1, 0], True)] * 3


def become_unknown(_, number):
    return UNKNOWN, UNKNOWN


def remember_as_unknown(customers, number):
    return [*customers, UNKNOWN], UNKNOWN


async def remember_as_unknown_later(customers, number):
    return remember_as_unknown(customers, number)


def is_unknown(customer):
    return customer is UNKNOWN


@pytest.mark.parametrize("function", [become_unknown, remember_as_unknown, remember_as_unknown_later])
def test_a_constant_keeps_its_identity_although_the_state_has_it_too(function):
    results = StreamBuilder("orders").source([1, 2, 3]).key_by(bool).map_with_state(function, start=list)
    assert list(run_stream(results.map(is_unknown))) == [True] * 3


def keep_order(orders, order):
    return [*orders, order], order


def append_order(orders, order):
    orders.append(order)
    return orders, {"first": orders[0]}


@pytest.mark.parametrize("function", [remember, remember_later, keep_order, append_order])
def test_a_result_that_only_the_state_shares_is_copied_instead_of_the_state(function, monkeypatch):
    copied = []
    monkeypatch.setattr(links, "copy_input", lambda value: copied.append(type(value)) or copy_input(value))
    orders = StreamBuilder("orders").source([{"lines": [number]} for number in range(3)]).key_by(bool)
    assert len(list(run_stream(orders.map_with_state(function, start=list).map(lambda result: result)))) == 3
    assert list not in copied
