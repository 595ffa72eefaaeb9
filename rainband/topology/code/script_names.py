"""Pickles the aliases, NewTypes and sentinels of a script by value. By name, a worker would not find them."""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Any, NewType, TypeAliasType

from rainband.core.hints import read_alias, substitute
from rainband.models import SENTINELS

type Reduced = tuple[Any, ...]


def reduce_named(value: object) -> Reduced | None:
    """Return how to pickle an alias, a NewType or a sentinel. None for anything else, and if its name is enough."""
    named: Any = value
    if isinstance(value, SENTINELS):
        return _reduce_sentinel(named)
    if not isinstance(value, TypeAliasType | NewType):
        return None
    if named.__module__ != "__main__" and getattr(sys.modules.get(named.__module__), named.__name__, None) is value:
        return None
    if isinstance(value, NewType):
        return NewType, (named.__name__, named.__supertype__), {"__module__": named.__module__}
    if not named.__name__.isidentifier():
        return TypeAliasType, (named.__name__, read_alias(value))
    # The value follows as state, because it may contain the alias.
    arguments = named.__module__, named.__name__, [parameter.__name__ for parameter in value.__type_params__]
    return make_alias, arguments, (read_alias(value), value.__type_params__), None, None, fill_alias


def make_alias(module: str, name: str, parameters: list[str]) -> Any:
    """Return an alias that `fill_alias` gives its value. Only a `type` statement evaluates that late enough."""
    namespace: dict[str, Any] = {"__name__": module}
    header = f"{name}[{', '.join(parameters)}]" if parameters else name
    exec(f"type {header} = __value__", namespace)  # noqa: S102
    return namespace[name]


def fill_alias(alias: Any, state: tuple[Any, tuple[Any, ...]]) -> None:
    value, parameters = state
    own_parameters = dict(zip(parameters, alias.__type_params__, strict=True))
    alias.evaluate_value.__globals__["__value__"] = substitute(value, own_parameters)


def _reduce_sentinel(value: Any) -> Reduced:
    """Its variable may have another name than the sentinel, as in `_MISSING = sentinel("MISSING")`."""
    names = getattr(sys.modules.get(value.__module__), "__dict__", {})
    variable = next((name for name, other in names.items() if other is value), "")
    if variable and value.__module__ != "__main__":
        return getattr, (sys.modules[value.__module__], variable)
    return restore_sentinel, (variable, value.__name__, repr(value))


def restore_sentinel(variable: str, name: str, text: str) -> object:
    """Return the sentinel in this `variable` of `__main__`, and create it first if needed. So all pickles share it."""
    script = vars(import_module("__main__"))
    found: Any = script.get(variable)
    if isinstance(found, SENTINELS) and getattr(found, "__name__", "") == name:
        return found
    made = SENTINELS[0](name, repr=text)
    made.__module__ = "__main__"
    if variable:
        script[variable] = made
    return made
