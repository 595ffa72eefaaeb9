"""The bolts that run steps without state."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Any

from rainband import Bolt, TopologyContext, Tuple
from rainband.streams.frames import Batches
from rainband.streams.functions import hook_of, without_partial
from rainband.streams.links import Chain
from rainband.streams.program import Program


class Steps(Bolt):
    """The base of all bolts of streams. It calls `prepare` and `cleanup` of the functions that have them."""

    program: Program

    def prepare(self, context: TopologyContext) -> Any:
        self.chain = self.make_chain()
        for prepare in self.hooks("prepare"):
            prepare(context)

    def cleanup(self) -> Any:
        for cleanup in self.hooks("cleanup"):
            cleanup()

    def make_chain(self) -> Chain:
        return Chain(self.program, self.emit, self)

    def functions(self) -> list[Any]:
        """The user's functions that the bolt calls itself, before those of its program."""
        return []

    def hooks(self, name: str) -> list[Callable[..., Any]]:
        distinct = {id(without_partial(one)): one for one in [*self.functions(), *self.program.functions]}
        return [hook for one in distinct.values() if (hook := hook_of(one, name)) is not None]


class PlainSteps(Steps):
    def prepare(self, context: TopologyContext) -> None:
        super().prepare(context)
        self.take = self.chain.take
        self.chain.use_adders(context, lambda: -inf)

    def execute(self, tup: Tuple) -> None:
        self.take(tup)


async def awaited(result: Awaitable[Any] | Any) -> Any:
    """The result of a function, whether it is plain, async, or an async generator."""
    if inspect.isasyncgen(result):
        return [item async for item in result]
    return await result if inspect.isawaitable(result) else result


class AsyncSteps(Steps):
    async def prepare(self, context: TopologyContext) -> None:
        self.chain = self.make_chain()
        for prepare in self.hooks("prepare"):
            await awaited(prepare(context))

    async def cleanup(self) -> None:
        for cleanup in self.hooks("cleanup"):
            await awaited(cleanup())

    async def execute(self, tup: Tuple) -> None:
        # Other calls use the chain whenever this one waits, so it is given this call's list each time.
        calls = self.chain.calls = []
        self.chain.take(tup)
        for link, element in calls:
            try:
                result = await awaited(link.function(element))
            except Exception as error:
                error.add_note(link.note)
                raise
            self.chain.calls = calls
            link.go_on(element, result)


class BatchResults(Steps):
    """Dates the results of `map_batches`. `needs_times`: a later step waits for its clock, so each needs its own."""

    batches: Batches
    needs_times = False

    def push_results(self, tups: Sequence[Tuple], result: Any) -> list[Sequence[Tuple]]:
        """Pass the results on. If their times are needed but unknown, return the tuples by time, for further calls."""
        elements, origins = self.batches.results(result, len(tups))
        if origins is None:
            by_time: dict[float, list[Tuple]] = {}
            for tup in tups:
                by_time.setdefault(tup.time, []).append(tup)
            if self.needs_times and elements and len(by_time) > 1:
                return list(by_time.values())
            times = [max(by_time)] * len(elements)
        else:
            times = [tups[origin].time for origin in origins]
        for element, time in zip(elements, times, strict=True):
            self.chain.time = time
            self.chain.push(element)
        return []


class BatchSteps(BatchResults):
    """`map_batches`."""

    mixed_times = True

    def __init__(self, function: Callable[[Any], Any], batches: Batches) -> None:
        self.function = function
        self.batches = batches

    def functions(self) -> list[Any]:
        return [self.function]

    def execute_batch(self, tups: Sequence[Tuple]) -> Any:
        parts = [tups]
        for part in parts:
            parts += self.push_results(part, self.call(part))

    def call(self, tups: Sequence[Tuple]) -> Any:
        return self.function(self.batches.argument([self.chain.read(tup) for tup in tups]))


class AsyncBatchSteps(BatchSteps, AsyncSteps):
    async def execute_batch(self, tups: Sequence[Tuple]) -> None:
        parts = [tups]
        for part in parts:
            parts += self.push_results(part, await awaited(self.call(part)))
