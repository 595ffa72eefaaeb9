"""Reads what rainband attaches to users' own components: served functions, options and readers of elements.

Stored pickles fix the names of these attributes, and a user's class may use them for something else. So a value counts
only if it has the type that rainband gives it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from rainband.topology.traits.spout_abilities import RowAbility

if TYPE_CHECKING:
    from rainband.topology.tuples import Tuple


class ServedFunction:
    """The base class of `drpc.served.Served`, which the engine cannot import."""


class ElementMaker:
    """The base class of what a stream gives its spout, to make the element for an `event_time` function."""

    def __call__(self, row: Tuple) -> Any:
        raise NotImplementedError


def list_served(bolt: Any) -> tuple[Any, ...]:
    """Return the functions that a bolt serves, or a class of bolts."""
    for owner in bolt.__mro__ if isinstance(bolt, type) else (bolt, *type(bolt).__mro__):
        functions = _read_own(owner, "_served")
        if type(functions) is tuple and functions and isinstance(functions[0], ServedFunction):
            return functions
    return ()


def find_request_key(bolt: object) -> Callable[[Any], object] | None:
    """Return the function of the `key_by` before a bolt that serves functions, unless it only reads fields."""
    function = _read_own(bolt, "_key_of_request")
    return function if callable(function) else None


def find_input_model(bolt: object) -> type | None:
    """Return the model of the elements of a bolt that serves functions, if its `key_by` only reads fields."""
    model = _read_own(bolt, "_input_model")
    return model if isinstance(model, type) else None


def list_option_hooks(bolt: object) -> tuple[Callable[[Exception], object], ...]:
    """Return what a stream was given as the bolt's `after_failure`."""
    hooks = _read_own(bolt, "_option_hooks")
    return hooks if type(hooks) is tuple and all(map(callable, hooks)) else ()


def passed_options(bolt: object) -> dict[str, Any]:
    """Return the options of a bolt that were given as arguments, such as those of a stream's step."""
    options = _read_own(bolt, "_passed_options")
    return dict(options) if type(options) is dict else {}


def find_element_maker(spout: object) -> Callable[[Tuple], Any] | None:
    """Return what makes the argument of a spout's `event_time` function from a row, or None if it gets the row."""
    maker = _read_own(spout, "_element_of")
    if isinstance(maker, ElementMaker):
        return maker
    return spout._element_of if isinstance(spout, RowAbility) else None


def _read_own(owner: object, name: str) -> Any:
    return getattr(owner, "__dict__", {}).get(name)
