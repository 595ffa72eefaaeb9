"""Decides whether a spout has fallen silent because one of its threads or asyncio tasks has died."""

from __future__ import annotations

import sys
import threading
import traceback
from collections.abc import Set
from math import inf
from types import CodeType

SILENT_S = 1.0


class DeadFeed:
    """A death, which `text` describes. The thread was running these `functions` of the spout.

    Rows that follow at once prove nothing, because they may have been queued. So the spout `has_recovered` only when it
    emits again after a silence, or when a new thread runs one of those functions.
    """

    def __init__(self, text: str, functions: Set[CodeType]) -> None:
        self.text = text
        self.functions = functions
        self.older_threads = set(threading.enumerate())
        self.emits = -1
        self.silent_since = inf
        self.is_silent = False
        self.has_recovered = False

    def check(self, emits: int, is_held_back: bool, now: float) -> str:
        """Return why the spout is degraded, or "". While it `is_held_back`, it may have rows that it cannot emit."""
        if self.has_recovered:
            return ""
        has_emitted = emits > self.emits
        self.emits = emits
        if has_emitted or is_held_back:
            self.silent_since = now
        if (has_emitted and self.is_silent) or self._is_replaced():
            self.has_recovered = True
            return ""
        if now >= self.silent_since + SILENT_S:
            self.is_silent = True
        return f"{self.text}, and it emits nothing" if self.is_silent else ""

    def _is_replaced(self) -> bool:
        new_threads = {thread.ident for thread in threading.enumerate() if thread not in self.older_threads}
        if not new_threads:
            return False
        innermost = [frame for thread, frame in sys._current_frames().items() if thread in new_threads]
        return any(frame.f_code in self.functions for last in innermost for frame, _ in traceback.walk_stack(last))
