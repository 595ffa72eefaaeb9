"""`Activation`: whether a spout instance has been activated."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from functools import wraps
from typing import Any


class Activation:
    """Alternates `activate` and `deactivate` for one instance. It stays with that instance across generations."""

    def __init__(self) -> None:
        self.is_active = False
        self.error = ""  # of the last `activate`, until the spout emits
        self.lock = asyncio.Lock()

    def set_error(self, error: str) -> None:
        self.error = error

    def switch(self, instance: Any) -> Callable[[], object]:
        """Return the callback whose turn it is. If it is async, it waits for the previous one."""
        self.is_active = not self.is_active
        self.error = ""
        callback: Callable[[], Any] = instance.activate if self.is_active else instance.deactivate

        @wraps(callback)
        async def call_in_turn() -> object:
            async with self.lock:
                return await callback()

        return call_in_turn if inspect.iscoroutinefunction(callback) else callback
