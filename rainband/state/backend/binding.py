"""Replaces the states that a bolt declares by the tables of one task."""

from __future__ import annotations

from typing import Any

from rainband.state.backend.collections import ListTable, MapTable
from rainband.state.backend.in_place import InPlaceTable
from rainband.state.backend.tables import FOREVER, Call, Key, Table, ValueTable
from rainband.topology.components import operator_of
from rainband.topology.state import InPlaceState, ListState, MapState, State, StateDeclaration, declarations_of

BOUND_TO = "_rainband_class"
DECLARED = "_rainband_declared"


def table_for(declaration: StateDeclaration, call: Call) -> Table:
    """An empty table for a declared state."""
    ttl_s = FOREVER if declaration.ttl_s is None else float(declaration.ttl_s)
    if isinstance(declaration, State):
        return ValueTable(declaration.name, call, declaration.default, ttl_s, declaration.shared, declaration.merge)
    if isinstance(declaration, InPlaceState):
        return InPlaceTable(declaration.name, call, declaration.default, declaration.function, ttl_s, declaration.merge)
    if isinstance(declaration, ListState):
        return ListTable(declaration.name, call, declaration.maxlen, ttl_s, declaration.shared)
    assert isinstance(declaration, MapState)
    return MapTable(declaration.name, call, ttl_s, declaration.shared, declaration.merge)


def bind_tables(instance: Any, call: Call) -> dict[str, Table]:
    """The tables of the instance, by attribute.

    Tasks in one process share the class of their bolt, but each has its own tables. So each instance gets its own
    subclass, whose properties are its tables. This is faster than looking up the task at each access.
    """
    call.has_records = operator_of(instance) is not None
    tables = {name: table_for(declaration, call) for name, declaration in declarations_of(instance).items()}
    declared = {name: vars(instance).pop(name) for name in tables if name in vars(instance)}  # set in __init__
    kind = type(instance)
    names = {"__slots__": (), "__module__": kind.__module__, "__qualname__": kind.__qualname__, "__doc__": kind.__doc__}
    metaclass: Any = type(kind)
    attributes = {name: property(table.read, table.assign, table.reset) for name, table in tables.items()}
    own = {"key": Key(call, list(tables.values())), BOUND_TO: kind, DECLARED: declared}
    bound = metaclass(kind.__name__, (kind,), {**names, **attributes, **own})
    object.__setattr__(instance, "__class__", bound)
    return tables


def unbind_tables(instance: Any) -> None:
    """Give the instance its original class back."""
    kind = vars(type(instance)).get(BOUND_TO)
    if kind is not None:
        declared = vars(type(instance))[DECLARED]
        object.__setattr__(instance, "__class__", kind)
        vars(instance).update(declared)
