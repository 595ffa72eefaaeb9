"""Finds the panes and windows of an overlapping `Sliding`, at a cost that does not depend on how many overlap. Pure."""

from __future__ import annotations

from bisect import bisect_left
from functools import lru_cache
from math import nan
from typing import Any, Final

from rainband.windows.kinds import Sliding

STEPS_CACHED: Final = 4096
BLOCK: Final = "block"


def block_number(kind: Sliding, time: float) -> int:
    """Tuples are stored in blocks of half a window. Stored records are named by this number, so never change it."""
    return int(time // (kind.size_s / 2))


class Pane:
    """A stretch of time in which no window starts or ends. Its windows reach from `first_start` to `last_end`."""

    def __init__(self, kind: Sliding, time: float) -> None:
        start, end = kind.pane(time)
        self.start = start
        self.end = end
        self.first_number = kind._first_open(time)
        last_number = kind._last_started(time)
        self.window_count = int(last_number - self.first_number) + 1
        first = kind._span(self.first_number)
        self.first_start = first[0]
        self.first_end = first[1]
        self.last_end = kind._span(last_number)[1]
        self.block: object = (BLOCK, block_number(kind, start))


class SlidingPanes:
    """Caches recent panes by the step that they are in, because tuples that are out of order jump between them."""

    def __init__(self, kind: Sliding) -> None:
        self.kind = kind
        self.every_s = float(kind.every_s)
        self.overlap = round(kind.size_s / kind.every_s)  # about how many windows a tuple is in
        self.latest: Pane | None = None
        self.by_step: dict[float, list[Pane]] = {}
        self.span_of: Any = lru_cache(STEPS_CACHED)(kind._span)
        self.ended = self.next_start = nan

    def pane_of(self, time: float) -> Pane:
        pane = self.latest
        if pane is None or not pane.start <= time < pane.end:
            pane = self.look_up(time)
            self.latest = pane
        return pane

    def look_up(self, time: float) -> Pane:
        if len(self.by_step) >= STEPS_CACHED:
            self.by_step.clear()
        panes = self.by_step.setdefault(time // self.every_s, [])
        for pane in panes:
            if pane.start <= time < pane.end:
                return pane
        panes.append(Pane(self.kind, time))
        return panes[-1]

    def windows_without(self, pane: Pane, time: float) -> list[Any]:
        """The windows of a pane that do not contain `time`, earliest first. They are its first or its last ones."""
        spans: list[Any] = []
        is_later = time > pane.start
        for count in range(pane.window_count):
            span = self.span_of(pane.first_number + (count if is_later else pane.window_count - 1 - count))
            if span[0] <= time < span[1]:
                break
            spans.append(span)
        if not is_later:
            spans.reverse()
        return spans

    def start_after(self, end: float) -> float:
        """The start of the window that follows the one with this end. No later window contains an earlier time."""
        if end != self.ended:
            self.next_start = self.kind.first_ending_after(end)[0]
            self.ended = end
        return self.next_start

    def blocks_of(self, start: float, end: float) -> list[object]:
        """The records that may have tuples of a window."""
        first, last = block_number(self.kind, start), block_number(self.kind, end)
        return [(BLOCK, number) for number in range(first, last + 1)]

    def windows_of(self, times: list[float]) -> list[Any]:
        """The windows that contain any of the sorted `times`."""
        spans: list[Any] = []
        position, end = 0, times[0]
        while position < len(times):
            span = self.kind.first_ending_after(max(end, times[position]))
            spans.append(span)
            end = span[1]
            position = bisect_left(times, self.start_after(end))
        return spans
