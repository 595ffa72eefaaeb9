"""Finds the `after_failure` hooks of bolts, sinks and stream steps. `worker/bolts/recovery.py` calls them."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

NAME = "after_failure"
STEP_HOOKS = "_step_hooks"  # the attribute of an exception that holds the hooks of the stream step that raised it

Hook = Callable[[Exception], object]


def hook_methods(*owners: object) -> tuple[Hook, ...]:
    """The `after_failure(self, error)` methods of these bolts or callable objects.

    Older code may use that name for something else, so only a method with exactly one parameter counts.
    """
    hooks = []
    for owner in owners:
        while isinstance(owner, partial):
            owner = owner.func
        if isinstance(owner, type) or NAME in getattr(owner, "__dict__", ()):
            continue
        declared = inspect.getattr_static(owner, NAME, None)
        is_method = inspect.isfunction(declared) or isinstance(declared, staticmethod | classmethod)
        if is_method and getattr(owner, NAME) not in hooks:
            hooks.append(getattr(owner, NAME))
    return tuple(filter(_has_one_parameter, hooks))


def _has_one_parameter(method: Hook) -> bool:
    kinds = [parameter.kind for parameter in inspect.signature(method).parameters.values()]
    return kinds in ([inspect.Parameter.POSITIONAL_ONLY], [inspect.Parameter.POSITIONAL_OR_KEYWORD])


def failure_hooks(bolt: Any) -> tuple[Hook, ...]:
    """The hooks for errors of the bolt itself: its method, and those that the streams API has given it."""
    hooks = (*hook_methods(bolt), *getattr(bolt, "_option_hooks", ()))
    if hasattr(type(bolt), "_with_table_hooks"):
        hooks = bolt._with_table_hooks(hooks)
    return hooks


def has_failure_hooks(bolt: object) -> bool:
    """Whether the bolt, or any stream step in it, has a hook."""
    return bool(failure_hooks(bolt) or getattr(bolt, "_has_step_hooks", False))
