"""`Match`, the result of a pattern."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

K = TypeVar("K")
V = TypeVar("V")


@dataclass
class Match(Generic[K, V]):
    """The elements that a pattern matched for one `key`, between the event times `start` and `end`.

    `match["failures"]` is the list of elements matched by the step with that name. `elements` maps each step's name to
    its list.
    """

    key: K
    start: float
    end: float
    elements: dict[str, list[V]]

    __iter__ = None  # or Python would iterate by asking for match[0]

    def __getitem__(self, name: str) -> list[V]:
        if name not in self.elements:
            raise KeyError(f"the pattern has no step {name!r:.80}, only {list(self.elements)}")
        return self.elements[name]

    def __contains__(self, name: object) -> bool:
        return name in self.elements


class LongMatch(Match[K, V]):
    """A match so far with many elements. They are collected only if the condition reads them."""

    def __init__(self, key: K, start: float, collect: Callable[[], Match[K, V]]) -> None:
        self.key = key
        self.start = start
        self._collect = collect

    def __getattr__(self, name: str) -> Any:
        if name not in ("end", "elements"):
            raise AttributeError(name)
        vars(self).update(vars(self._collect()))
        return vars(self)[name]
