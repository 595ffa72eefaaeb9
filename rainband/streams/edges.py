"""`first` and `last` of a window. They go by event time, and among equal times by the order of arrival."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from rainband import Tuple, Window
from rainband.streams.aggregates import Custom, note_function
from rainband.streams.elements import Windowed
from rainband.streams.stateful import FoldWindow, KeepWindow

Timed = tuple[float, Any]


def earlier(known: Timed, other: Timed) -> Timed:
    return other if other[0] < known[0] else known


def later(known: Timed, other: Timed) -> Timed:
    return other if other[0] >= known[0] else known


def itself(element: Any) -> Any:
    return element


class Edge(Custom):
    """What `function` returns for the first or the last element. A window keeps it as a pair (time, value)."""

    def __init__(self, name: str, function: Callable[[Any], Any] | None) -> None:
        pick: Any = function or itself
        super().__init__(None, pick, earlier if name == "first" else later, name)

    def value_of(self, element: Any) -> Any:
        pick: Any = self.function
        try:
            return pick(element)
        except Exception as error:
            note_function(error, pick, self.name)
            raise

    def can_combine(self) -> bool:
        """A partial result has no time of its own."""
        return False

    def merged(self, known: Timed | None, partial: Timed) -> Any:
        assert self.merge is not None
        return partial if known is None else self.merge(known, partial)

    def result(self, known: Timed) -> Any:
        return known[1]


class EdgeWindow(FoldWindow):
    aggregate: Edge

    def execute(self, tup: Tuple) -> None:
        timed = tup.time, self.aggregate.value_of(self.chain.read(tup))
        self.value = self.aggregate.merged(self.value, timed)


class CountedEdgeWindow(KeepWindow):
    """For `Last`, whose windows keep their elements in the order of arrival."""

    aggregate: Edge

    def execute_window(self, window: Window) -> None:
        tup = window.tuples[0 if self.aggregate.name == "first" else -1]
        self.chain.push(Windowed(self.key[0], self.aggregate.value_of(self.chain.read(tup)), window.start, window.end))
