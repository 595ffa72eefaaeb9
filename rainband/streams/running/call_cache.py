"""Spares a step's function the calls that it has answered: before a refusal in the same tuple, or before a crash."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from rainband import RetryLater, TopologyContext, Tuple
from rainband.state.copying.input_copies import InputCopier, copy_input
from rainband.state.copying.values import same
from rainband.streams.running.program import Node
from rainband.tables.answer_store import KeptAnswers
from rainband.topology.traits.call_timeouts import await_within

TUPLES_MAX = 4096
PASS_ELEMENT_ON = ("filter", "branch", "key_by")


async def awaited(result: Awaitable[Any] | Any, timeout_s: float | None = None) -> Any:
    """The result of a function, whether it is plain, async, or an async generator. Raises TimeoutError."""
    if timeout_s is not None:
        return await await_within(timeout_s, awaited(result))
    if inspect.isasyncgen(result):
        return [item async for item in result]
    return await result if inspect.isawaitable(result) else result


def whole(result: Any) -> Any:
    """A generator can be read only once."""
    return list(result) if isinstance(result, Iterator) else result


class EarlierCall:
    """The element and the result that a call has passed on, with a copy in case a later step modifies them."""

    def __init__(self, method: str, element: Any, result: Any, copier: InputCopier) -> None:
        self.outcome = (element if method in PASS_ELEMENT_ON else None, result)
        self.copy = copier.copy(self.outcome)

    def restore(self) -> Any:
        """Return the pair as the call left it: as the same objects, unless they have changed since."""
        return self.outcome if same(self.outcome, self.copy) else copy_input(self.copy)


class EarlierResults:
    """What the functions of a bolt have returned for tuples that were then refused, in the order of the calls.

    After a `flat_map`, one tuple may need more requests than the service allows at once, and would never get through.
    """

    def __init__(self, context: TopologyContext) -> None:
        self.context = context
        self.by_tuple: dict[int, tuple[Tuple, list[Any]]] = {}
        self.results: list[Any] = []  # of the tuple that plain functions are called for
        self.at = 0

    def take(self, tup: Tuple) -> list[Any]:
        return self.by_tuple.pop(id(tup), (tup, []))[1]

    def keep(self, tup: Tuple, results: list[Any], known: int, error: Exception) -> None:
        """The call has raised. It had `known` of the results already."""
        if results and RetryLater.of(error) is not None:
            if len(self.by_tuple) >= TUPLES_MAX:  # of tuples that were given up
                del self.by_tuple[next(iter(self.by_tuple))]
            self.by_tuple[id(tup)] = tup, results
            if len(results) > known > 0:
                self.context.report_progress()

    def run(self, take: Callable[[Tuple], None], tup: Tuple) -> None:
        """Let a chain whose nodes are `wrapped` take the tuple."""
        self.results, self.at = self.take(tup), 0
        known = len(self.results)
        try:
            take(tup)
        except Exception as error:
            self.keep(tup, self.results, known, error)
            raise

    def wrapped(self, node: Any) -> Any:
        """The node and those after it, with functions whose results are recorded."""
        if not isinstance(node, Node):
            return node
        function, copier = node.function, InputCopier(self.context)

        def call(element: Any) -> Any:
            if self.at == len(self.results):
                result = function(element)
                result = whole(result) if node.method == "flat_map" else result
                self.results.append(EarlierCall(node.method, element, result, copier))
            else:
                result = self.results[self.at].restore()[1]
            self.at += 1
            return result

        def restore_element(element: Any) -> Any:
            """A filter that is not called again may have modified its element."""
            return element if self.at == len(self.results) else self.results[self.at].restore()[0]

        node = replace(node, function=function and call, after=list(map(self.wrapped, node.after)))
        return Node("map", node.label, restore_element, [node]) if function and node.method in PASS_ELEMENT_ON else node


class Kept:
    """The function of a step with `keep_answers`."""

    def __init__(self, function: Callable[[Any], Any], answers: KeptAnswers) -> None:
        self.function = function
        self.answers = answers

    def __call__(self, element: Any) -> Any:
        key = self.answers.key_of(element)
        return (self.answers.find(key) or self.keep(key, self.function(element)))[0]

    def keep(self, key: bytes, result: Any) -> tuple[Any]:
        result = whole(result)
        self.answers.keep({key: result})
        return (result,)


class AsyncKept(Kept):
    async def __call__(self, element: Any) -> Any:
        key = self.answers.key_of(element)
        return (self.answers.find(key) or self.keep(key, await awaited(self.function(element))))[0]


class KeptBatch:
    """The answers for a batch are kept one by one, because a replay makes other batches."""

    def __init__(self, answers: KeptAnswers, elements: Sequence[Any]) -> None:
        self.answers = answers
        self.keys = list(map(answers.key_of, elements))
        self.found = {key: one for key in self.keys for one in answers.find(key)}
        self.missing = {key: one for key, one in zip(self.keys, elements, strict=True) if key not in self.found}

    def completed(self, results: Sequence[Any]) -> list[Any]:
        """All answers, given those for the `missing` elements."""
        if len(results) != len(self.missing):
            counts = f"returned {len(results)} for {len(self.missing)}"
            raise TypeError(f"with keep_answers, map_batches needs one result for each element, but it {counts}")
        new = dict(zip(self.missing, results, strict=True))
        self.answers.keep(new)
        return list(map((self.found | new).__getitem__, self.keys))
