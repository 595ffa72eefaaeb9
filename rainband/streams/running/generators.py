"""Reports a `flat_map` whose generator is so slow that its first results wait noticeably for its last."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from rainband import TopologyContext
from rainband.streams.graph.functions import body_of
from rainband.streams.running.program import Node

SLOW_S = 1.0
HELD = (
    "the results of '{step}' are emitted only when its generator ends, because each call is a transaction. To show "
    "them as they come, such as the tokens of an answer, also send them to the client from within the function"
)


def watch_generators(node: Any, context: TopologyContext, is_blocking: bool) -> Any:
    """The node and those after it, with their generator functions timed. Only code off the worker's loop may wait."""
    if not isinstance(node, Node):
        return node
    function = node.function
    if node.method == "flat_map":
        watch = GeneratorWatch(function, node.label, context)
        if inspect.isasyncgenfunction(body_of(function)):
            function = watch.async_items
        elif is_blocking and inspect.isgeneratorfunction(body_of(function)):
            function = watch.items
    return replace(node, function=function, after=[watch_generators(each, context, is_blocking) for each in node.after])


class GeneratorWatch:
    """Times a generator function from its first item to its end, and reports the first slow call."""

    def __init__(self, function: Callable[[Any], Any], step: str, context: TopologyContext) -> None:
        self.function = function
        self.step = step
        self.context = context
        self.has_reported = False

    def items(self, element: Any) -> Iterator[Any]:
        first_at = None
        for item in self.function(element):
            first_at = first_at or datetime.now(UTC)
            yield item
        if first_at is not None:
            self.check((datetime.now(UTC) - first_at).total_seconds())

    async def async_items(self, element: Any) -> AsyncIterator[Any]:
        loop = asyncio.get_running_loop()
        first_at = None
        async for item in self.function(element):
            if first_at is None:
                first_at = loop.time()
            yield item
        if first_at is not None:
            self.check(loop.time() - first_at)

    def check(self, held_s: float) -> None:
        if held_s >= SLOW_S and not self.has_reported:
            self.has_reported = True
            self.context.report_notice(HELD.format(step=self.step))
