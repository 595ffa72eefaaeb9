"""Attaches served functions, options and readers of elements to users' own components, and reads them.

Stored pickles fix the names of these attributes, and a user's class may use them for something else. So a value counts
only if it has the type that rainband gives it, and it gets a spare name if the usual one is taken.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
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


_IS_ATTACHED: dict[str, Callable[[Any], bool]] = {
    "_served": lambda value: type(value) is tuple and bool(value) and isinstance(value[0], ServedFunction),
    "_option_hooks": lambda value: type(value) is tuple and all(map(callable, value)),
    "_passed_options": lambda value: type(value) is dict,
    "_element_of": lambda value: isinstance(value, ElementMaker),
}


def attach(component: Any, name: str, value: object) -> None:
    """Set one of these attributes of a component or a class, without replacing or hiding one of the user's."""
    existing = [_read_all(owner)[name] for owner in _list_owners(component) if name in _read_all(owner)]
    is_override = name == "_element_of" and isinstance(component, RowAbility)
    if not is_override and not all(map(_IS_ATTACHED[name], existing)):
        name = _name_spare(name)
    if isinstance(component, type):
        setattr(component, name, value)
    else:
        vars(component)[name] = value  # its class may be frozen


def list_served(bolt: Any) -> tuple[Any, ...]:
    """Return the functions that a bolt serves, or a class of bolts."""
    return next(filter(None, [_find_attached(owner, "_served") for owner in _list_owners(bolt)]), ())


def list_option_hooks(bolt: object) -> tuple[Callable[[Exception], object], ...]:
    """Return what a stream was given as the bolt's `after_failure`."""
    return _find_attached(bolt, "_option_hooks") or ()


def passed_options(bolt: object) -> dict[str, Any]:
    """Return the options of a bolt that were given as arguments, such as those of a stream's step."""
    return dict(_find_attached(bolt, "_passed_options") or {})


def find_element_maker(spout: object) -> Callable[[Tuple], Any] | None:
    """Return what makes the argument of a spout's `event_time` function from a row, or None if it gets the row."""
    maker: ElementMaker | None = _find_attached(spout, "_element_of")
    if maker is not None:
        return maker
    return spout._element_of if isinstance(spout, RowAbility) else None


def _find_attached(owner: object, name: str) -> Any:
    attributes = _read_all(owner)
    value = attributes.get(_name_spare(name), attributes.get(name))
    return value if _IS_ATTACHED[name](value) else None


def _name_spare(name: str) -> str:
    return f"_{name}__"


def _list_owners(component: object) -> tuple[object, ...]:
    return component.__mro__ if isinstance(component, type) else (component, *type(component).__mro__)


def _read_all(owner: object) -> Mapping[str, Any]:
    return getattr(owner, "__dict__", {})
