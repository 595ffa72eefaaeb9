"""Which callbacks and runtime names a component has, and whether it is async."""

from __future__ import annotations

import inspect

from rainband.topology import components
from rainband.topology.components import (
    ManualBolt,
    ReliableSpout,
    Spout,
    overrides,
)
from rainband.topology.traits.stateful import awaits


def callback_names(component: object) -> tuple[str, ...]:
    """The callbacks that a component of this kind can have."""
    if isinstance(component, ReliableSpout):
        return components.SPOUT_CALLBACKS
    if isinstance(component, Spout):
        return tuple([name for name in components.SPOUT_CALLBACKS if name not in ("position", "seek")])
    if isinstance(component, components.Sink):
        return components.BOLT_CALLBACKS
    return tuple([name for name in components.BOLT_CALLBACKS if name != "write"])


def runtime_names(component: object) -> tuple[str, ...]:
    """The names that the runtime binds to a component of this kind."""
    if isinstance(component, Spout):
        return components.SPOUT_RUNTIME
    return components.MANUAL_RUNTIME if isinstance(component, ManualBolt) else components.BOLT_RUNTIME


def is_async(component: object) -> bool:
    """Whether any callback is `async def`."""
    if awaits(component):
        return True
    names = (name for name in callback_names(component) if overrides(component, name))
    return any(inspect.iscoroutinefunction(inspect.unwrap(getattr(component, name))) for name in names)
