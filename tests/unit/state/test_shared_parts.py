"""`map_with_state` keeps its state apart from its result, and copies the state a second time only if it must."""

from collections import deque
from dataclasses import dataclass

import msgspec
import pytest
from pydantic import BaseModel

from rainband.state.shared_parts import find_shared, find_within, list_mutable_parts
from rainband.streams import StreamBuilder, run_stream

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
