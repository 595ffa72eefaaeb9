"""Replaces the states that a bolt declares by the tables of one task."""

from __future__ import annotations

from typing import Any

from rainband.errors import StateRefused
from rainband.state.collections import ListTable, MapTable
from rainband.state.rows import ABSENT
from rainband.state.tables import FOREVER, Call, Table, ValueTable
from rainband.topology.components import operator_of
from rainband.topology.state import ListState, MapState, State, StateDeclaration, declarations_of

BOUND_TO = "_rainband_class"
DECLARED = "_rainband_declared"


class Key:
    """`self.key`: the key of the current call. It is always a tuple."""

    def __init__(self, call: Call) -> None:
        self.call = call

    def __get__(self, instance: object, owner: object) -> tuple[Any, ...]:
        key = self.call.key
        if not self.call.active or key is ABSENT:
            where = "for a tuple without a key" if self.call.active else "outside a call"
            raise StateRefused(
                f"'{self.call.component}' used self.key {where}",
                "Only tuples that come by fields_grouping or global_grouping have a key",
            )
        return key if isinstance(key, tuple) and not self.call.bare else (key,)


def table_for(declaration: StateDeclaration, call: Call) -> Table:
    """An empty table for a declared state."""
    ttl_s = FOREVER if declaration.ttl_s is None else float(declaration.ttl_s)
    if isinstance(declaration, State):
        return ValueTable(declaration.name, call, declaration.default, ttl_s, declaration.shared, declaration.merge)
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
    own = {"key": Key(call), BOUND_TO: kind, DECLARED: declared}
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
