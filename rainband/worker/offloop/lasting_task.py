"""An asyncio task that knows whether anybody waits for its result."""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from typing import Any


class LastingTask(asyncio.Task[Any]):
    """A task that `open`, `prepare` or `activate` has created. If it `is_awaited`, the waiter gets its error.

    `gather`, `wait` and `shield` wait through a done callback, which they remove if they give up.
    """

    _has_met_await = False
    _new_callbacks = 0

    @property
    def is_awaited(self) -> bool:
        return self._has_met_await or self._new_callbacks > 0

    def forget_waiters(self) -> None:
        """Count only those that come from now on. A callback that was added at its creation may only log the error."""
        self._has_met_await = False
        self._new_callbacks = 0

    def __await__(self) -> Generator[Any, None, Any]:
        self._has_met_await = True
        return super().__await__()

    def add_done_callback(self, callback: Any, /, **options: Any) -> None:
        self._new_callbacks += 1
        super().add_done_callback(callback, **options)

    def remove_done_callback(self, callback: Any, /) -> int:
        removed = super().remove_done_callback(callback)
        self._new_callbacks = max(0, self._new_callbacks - removed)
        return removed
