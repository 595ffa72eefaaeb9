"""The wrapper of `emit` in a local run behaves the same in Python and as its C twin."""

import inspect
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from threading import get_ident

import pytest

from rainband import EmitRefused
from rainband.local.checked_calls import wrap_in_turns


class Loop:
    def __init__(self):
        self.thread = get_ident()

    def check(self, emit):
        raise EmitRefused(f"{emit.__name__} was called by another thread", "Do not")


def emit(values, *, stream="default"):
    return "plain", values, stream


def emit_checked(values, *, stream="default"):
    return "checked", values, stream


def test_calls_take_turns_and_keep_their_arguments():
    sampled = wrap_in_turns(emit, cycle([emit_checked, emit]), Loop())
    assert sampled([1]) == ("checked", [1], "default")
    assert sampled([2], stream="odd") == ("plain", [2], "odd")
    assert sampled(values=[3]) == ("checked", [3], "default")
    assert list(inspect.signature(sampled).parameters) == ["arguments", "options"]
    with pytest.raises(TypeError, match="strem"):
        sampled([4], strem="odd")


def test_only_a_loop_refuses_other_threads():
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(wrap_in_turns(emit, cycle([emit]), None), [1]).result() == ("plain", [1], "default")
        with pytest.raises(EmitRefused, match="emit was called by another thread"):
            pool.submit(wrap_in_turns(emit, cycle([emit]), Loop()), [1]).result()
