"""Finds rows that were committed after a polled table had been read past them. Pure."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable
from math import inf
from typing import Any

WATCH_S, CHECK_S = 60.0, 10.0
WATCHED_MAX = 10_000

Value = tuple[Any, ...]


class LateCommits:
    """`watched` has the values of all rows that were read behind `floor`, in their order, each with when that was."""

    def __init__(self, floor: Value) -> None:
        self.floor = floor
        self.watched: deque[tuple[float, Value]] = deque()
        self.reported: Counter[Value] = Counter()
        self.due_at = inf

    def note(self, values: Iterable[Value], now: float) -> None:
        self.watched.extend([(now, value) for value in values])
        self.due_at = min(self.due_at, now + CHECK_S)
        for _ in range(len(self.watched) - WATCHED_MAX):
            self.floor = self.watched.popleft()[1]

    def unread(self, stored: Iterable[Value], now: float) -> list[Value]:
        """Of the values that the table now has between `floor` and the last one read, those to report."""
        missed = Counter(stored) - Counter([value for _, value in self.watched])
        del missed[self.floor], missed[self.watched[-1][1]]  # a value that the driver has rounded lets them in
        new, self.reported = missed - self.reported, missed
        while self.watched and self.watched[0][0] + WATCH_S <= now:
            self.floor = self.watched.popleft()[1]
        self.due_at = now + CHECK_S if self.watched else inf
        return list(new.elements())
