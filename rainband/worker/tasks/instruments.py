"""Hooks for a test kit: it wraps a component's callables before they are bound."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from rainband.worker.flow.emitters import Emitter


class Instruments(Protocol):
    """What a test kit can observe of a task. It wraps the callables before they are bound."""

    def sees_plain_rows(self) -> bool:
        """Whether the wrappers of `emit` must also get the rows that need no check."""

    def wrap_emit(self, component: str, task: int, emit: Callable[..., Any]) -> Callable[..., Any]: ...

    def wrap_execute(self, component: str, task: int, execute: Callable[..., Any]) -> Callable[..., Any]: ...

    def settled(self, component: str, task: int, message_id: object, done: bool) -> None: ...

    def added(self, local_task: Any) -> None:
        """Called when the LocalTask is complete, but before its component is prepared."""


def instrumented(
    methods: Mapping[str, Callable[..., Any]], emitter: Emitter, instruments: Instruments | None
) -> Mapping[str, Callable[..., Any]]:
    """The emit methods, wrapped by the test kit if there is one."""
    if instruments is None:
        return methods
    return {name: instruments.wrap_emit(emitter.component, emitter.task, method) for name, method in methods.items()}


def notifying(
    instruments: Instruments, component: str, task: int, callback: Callable[[object], Any], done: bool
) -> Callable[[object], Any]:
    def tell(message_id: object) -> Any:
        instruments.settled(component, task, message_id, done)
        return callback(message_id)

    return tell
