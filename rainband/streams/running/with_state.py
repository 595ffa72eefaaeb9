"""The step and the bolt of `KeyedStream.map_with_state`."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from functools import partial
from typing import Any, override

from rainband import InPlaceState, InvalidTopology, State, Tuple
from rainband.streams.elements import keeps_values
from rainband.streams.graph.functions import body_of, fields_read_by, needs_loop, signature_of
from rainband.streams.graph.steps import Read, Step
from rainband.streams.running.aggregation.built_in import note_function
from rainband.streams.running.bolts import AsyncSteps
from rainband.streams.running.call_cache import awaited
from rainband.streams.running.keyed_steps import AsyncByKeyOperator, check_call_options
from rainband.streams.running.state_operator import InPlaceOperator, StateOperator, checked_pair, next_state
from rainband.streams.running.stateful import Sortable
from rainband.topology.traits.abilities import PreviewAbility
from rainband.topology.traits.attachments import list_served
from rainband.topology.traits.order_roles import OrderFacts


class MapWithState(Sortable, PreviewAbility, operator=StateOperator):
    """A key whose `state` is None has none, and gets a new one from `start`."""

    state = State[Any](None)
    _slow_state_cure = "Pass in_place=True to map_with_state, which makes it an InPlaceState."

    def __init__(self, function: Callable[[Any, Any], Any], start: Any, ttl_s: float | None) -> None:
        self.function = function
        self.start = start if callable(start) else partial(deepcopy, start)
        self.state = State(None, ttl_s=ttl_s)

    @property
    @override
    def _must_choose_order(self) -> bool:
        return self.in_order is None

    @override
    def _describe_order(self, input_streams: Sequence[str]) -> OrderFacts:
        return OrderFacts(may_pass_rows=True)

    def functions(self) -> list[Any]:
        return [self.function]

    @override
    def _preview(self, tup: Tuple) -> None:
        self.state, _ = next_state(self.function, self.start, self.state, self.chain.read(tup))

    def _serve(self, function: Any, request: Any, keeps: bool) -> Any:
        state, answer = next_state(function, self.start, self.state, request)
        if keeps:
            self.state = state
        return answer


class MapInPlace(MapWithState, operator=InPlaceOperator):
    """Its state has the same name and values, so a deploy can switch between the two."""

    def __init__(self, function: Callable[[Any, Any], Any], start: Any, ttl_s: float | None) -> None:
        super().__init__(function, start, ttl_s)
        self.state = InPlaceState(None, partial(next_state, function, self.start), ttl_s=ttl_s)


class AsyncMapWithState(AsyncSteps, MapWithState, operator=AsyncByKeyOperator):
    """The bolt of `map_with_state` for an async function. It has the same state, so a deploy can switch to it."""

    def sort_input(self, lateness_s: float) -> None:
        raise InvalidTopology(
            "the function passed to map_with_state() is async, so its elements cannot be sorted",
            "Leave out lateness_s, or use a plain function and await in a map before or after it",
        )

    async def execute(self, tup: Tuple) -> None:
        pair = checked_pair(await self._call_function(tup))
        self.state = pair[0]  # this drops the previous state
        self.state, result = self.chain.detach(pair)
        self.chain.pass_on(result)

    async def _call_function(self, tup: Tuple) -> Any:
        state, element = self.state, self.chain.read(tup)
        try:
            call = self.function(self.start() if state is None else state, element)
            return await awaited(call, self.step_timeout_s)
        except Exception as error:
            note_function(error, self.function, "map_with_state")
            raise


def stateful_bolt(f: Any, start: Any, ttl_s: float | None, in_place: bool, options: Mapping[str, Any]) -> MapWithState:
    """The bolt for `map_with_state`. Raises InvalidTopology if the function or the options do not fit."""
    if not callable(f):
        raise InvalidTopology(f"map_with_state() was given {f!r:.80}", "Pass a function of (state, element) first")
    check_takes_state(f)
    if not needs_loop(f):
        return (MapInPlace if in_place else MapWithState)(f, start, ttl_s)
    check_call_options("map_with_state", options)
    problem = "the function passed to map_with_state() is async"
    if inspect.isasyncgenfunction(body_of(f)):
        raise InvalidTopology(f"{problem}, but yields", "Write `return state, results`, and follow it with flat_map")
    if in_place:
        raise InvalidTopology(f"{problem}, so it needs a copy of its state", "Leave out in_place, or await in a map")
    if "keep_answers" in options:
        raise InvalidTopology(f"{problem}, and its answers depend on its state", "Leave out keep_answers")
    return AsyncMapWithState(f, start, ttl_s)


def add_served(bolt: MapWithState, serves: Sequence[Any]) -> None:
    """Raises InvalidTopology unless each of `serves` is a result of `serve`, and the bolt copies its state."""
    for served in serves:
        if not hasattr(served, "add_to"):
            raise InvalidTopology(f"map_with_state() cannot serve {served!r:.80}", "Write serves=[serve(function)]")
        if isinstance(bolt, MapInPlace):
            raise InvalidTopology("a served function needs a copy of its state", "Leave out in_place")
        check_takes_state(served.function)
        served.add_to(bolt)


def tell_key(bolt: Any, key_by: Step) -> None:
    """Tell a bolt that serves functions how to find the key of a request, and which model its elements have."""
    key_step = key_by.key_step
    if list_served(bolt):
        if fields_read_by(key_step.function):
            bolt._input_model = key_step.inputs[0].shape.of
        else:
            bolt._key_of_request = key_step.function


def check_takes_state(function: Callable[..., Any]) -> None:
    """Raises InvalidTopology unless the function can be called with a state and an element."""
    signature = signature_of(function)
    try:
        signature.bind("state", "element")
    except TypeError:
        if signature.parameters:  # a function in C may have no signature
            problem = f"the function passed to map_with_state() takes {signature}"
            raise InvalidTopology(
                problem, "Give it the parameters (state, element), and return state, result"
            ) from None


def key_fields_of(key_by: Step) -> tuple[str, ...]:
    """The fields by which the bolt is grouped.

    Each field of the key stays a field of its own, so that the stored keys are the same with and without a bolt before.
    """
    names = fields_read_by(key_by.key_step.function)
    return tuple([name if name != "value" else "key.value" for name in names]) or ("key",)


def can_group_sources(key_by: Step, emitted: Sequence[str]) -> bool:
    """Whether the key is among the fields `emitted` by its source. Then no bolt is needed to compute it."""
    names = fields_read_by(key_by.function)
    if names != key_fields_of(key_by) or key_by.name or key_by.parallelism is not None or key_by.reserved:
        return False
    read, *others = key_by.inputs
    return not others and isinstance(read, Read) and has_fields(read, names, emitted)


def has_fields(read: Read, names: Sequence[str], emitted: Sequence[str]) -> bool:
    """Whether these fields of an element are simply those of its tuple."""
    if read.is_whole or read.holds_packed or not keeps_values(read.shape.of):
        return False
    if read.converter is not None and not read.converter.fields.isdisjoint(names):
        return False
    return all(name in emitted and name in (read.shape.fields or emitted) for name in names)
