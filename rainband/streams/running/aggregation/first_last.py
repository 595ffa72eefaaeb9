"""`first` and `last` of a window, and the window bolts of all `Seeded` aggregates.

`first` and `last` go by event time, and among equal times by the order of arrival.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from rainband import Window
from rainband.streams.elements import Windowed
from rainband.streams.running.aggregation.built_in import NO_TIME, Seeded, note_function
from rainband.streams.running.aggregation.merges import earlier, later
from rainband.streams.running.stateful import FoldWindow, KeepWindow

Timed = tuple[float, Any]


def itself(element: Any) -> Any:
    return element


class Edge(Seeded):
    """What `function` returns for the first or the last element. A window keeps it as a pair (time, value)."""

    takes_updates = True
    checks_elements = False  # a count window reads only one of them

    def __init__(self, name: str, function: Callable[[Any], Any] | None) -> None:
        super().__init__(name, function or itself, earlier if name == "first" else later)

    def partial_at(self, time: float, element: Any) -> Timed:
        pick: Any = self.function
        try:
            return time, pick(element)
        except Exception as error:
            note_function(error, pick, self.name)
            raise

    def result(self, known: Timed) -> Any:
        return known[1]


class EdgeWindow(FoldWindow):
    """A time window of any `Seeded` aggregate, which its operator fills. Running topologies know it by this name."""


class CountedEdgeWindow(KeepWindow):
    """For `Last`, whose windows keep their elements in the order of arrival."""

    aggregate: Edge

    def execute_window(self, window: Window) -> None:
        tup = window.tuples[0 if self.aggregate.name == "first" else -1]
        _, value = self.aggregate.partial_at(NO_TIME, self.chain.read(tup))
        self.chain.push(Windowed(self.key[0], value, window.start, window.end))


class CountedSeededWindow(KeepWindow):
    """A `Last` window of a `Seeded` aggregate that needs all its elements."""

    aggregate: Seeded

    def execute_window(self, window: Window) -> None:
        value = None
        for tup in window.tuples:
            value = self.aggregate.add_at(value, NO_TIME, self.chain.read(tup))
        self.chain.push(Windowed(self.key[0], self.aggregate.result(value), window.start, window.end))
