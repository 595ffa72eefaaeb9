"""Counts the open windows of an aggregate that stores panes, for reports."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache
from math import inf
from typing import Any, Final

from rainband import ListEditor
from rainband.windows import Aligned, Sliding

KEYS_PER_REPORT: Final = 2000
REPORTS_PER_SCAN: Final = 30
PANES_PER_KEY: Final = 4  # on average. Where keys have more, each report scans fewer keys


class OpenWindows:
    """Scans the panes of all keys, a share of them for each report, so that counting costs a row nothing.

    The keys that the last scan has seen stand for the others: newer ones, and those that are only on disk.
    """

    def __init__(self, kind: Aligned, panes: ListEditor) -> None:
        self.kind = kind
        self.panes = panes
        self.version: object = None  # of the state, when the scan began
        self.unscanned: list[object] = []
        self.keys_per_report = 0
        self.keys = 0
        self.windows = 0
        self.windows_per_key: float | None = None
        self.has_last_count = False

    def count(self, keys: int, watermark: float, panes_added: int) -> int:
        """Continue the scan, and return the open windows of all `keys`. `panes_added` counts since the task began."""
        version = (keys, watermark, panes_added)
        if not self.unscanned and version != self.version:
            self.version = version
            self.begin_scan()
        if self.unscanned:
            self.scan(watermark)
        return round(keys * (self.windows_per_key or 1.0))

    def count_at_end(self, watermark: float) -> None:
        """Scan all keys at once, because the reports at the end of a run are too few to finish a scan."""
        if not self.has_last_count:
            self.has_last_count = True
            self.windows_per_key = None
            self.begin_scan()
            while self.unscanned:
                self.scan(watermark)

    def begin_scan(self) -> None:
        self.unscanned = self.panes._list_loaded_keys()
        self.keys_per_report = max(KEYS_PER_REPORT, len(self.unscanned) // REPORTS_PER_SCAN)
        self.keys = 0
        self.windows = 0

    def scan(self, watermark: float) -> None:
        count_between: Any = cache(self.kind._count_between) if isinstance(self.kind, Sliding) else None
        keys_left = self.keys_per_report
        panes_left = PANES_PER_KEY * keys_left
        while self.unscanned and keys_left > 0 and panes_left > 0:
            keys_left -= 1
            panes = self.panes._peek(self.unscanned.pop())
            if not panes:
                continue
            self.keys += 1
            panes_left -= len(panes)
            if isinstance(self.kind, Sliding) and watermark < inf:
                # A key has a window for as long as it has panes, even if the watermark has just passed it.
                self.windows += max(1, count_sliding(panes, self.kind.size_s, watermark, count_between))
            else:
                self.windows += len(panes)
        if self.keys and (not self.unscanned or self.windows_per_key is None):
            self.windows_per_key = self.windows / self.keys


def count_sliding(
    panes: Sequence[Any], size_s: float, watermark: float, count_between: Callable[[float, float], int]
) -> int:
    """Return how many open windows contain a pane. Only between panes over `size_s` apart can a window be empty."""
    windows = 0
    first: float = panes[0][0]
    last = first
    for pane in panes:
        start: float = pane[0]
        if start - last > size_s:
            windows += count_between(max(first, watermark), last)
            first = start
        last = start
    windows += count_between(max(first, watermark), last)
    return windows
