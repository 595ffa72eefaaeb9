"""Describes the `Basis` of a spout or bolt that was added as a class."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rainband.topology.combining import combiner_of
from rainband.topology.components import StatefulBolt, operator_of
from rainband.topology.declared import DeclaredComponent
from rainband.topology.streams import DEFAULT
from rainband.topology.traits import stateful
from rainband.topology.traits.abilities import JoinAbility, ability
from rainband.topology.traits.basis import Basis

TIMER_CALLBACKS = ("on_timer", *stateful.OTHER_TIMERS)


def describe_class(declared: DeclaredComponent, known: Mapping[str, DeclaredComponent]) -> Basis | None:
    """Return the basis of a component, or None if it stores nothing that depends on one."""
    component: Any = declared.snapshot.original
    if declared.kind == "spout":
        field = getattr(component.event_time, "field", component.event_time)
        return Basis(time=(field,)) if isinstance(field, str) else None
    if not stateful.is_stateful(component):
        return None
    combiner = combiner_of(component)
    if combiner is not None and combiner.field:
        streams = [known[source.source].streams[source.stream] for source in declared.subscriptions]
        fields = sorted({field for stream in streams for field in stream.fields})
        return Basis(made_from={str(combiner.kind): (combiner.field,)}, among=tuple(fields))
    return Basis(
        timers=_list_timer_callbacks(component),
        table=_find_table(component),
    )


def _list_timer_callbacks(bolt: Any) -> tuple[str, ...]:
    """The timers of an operator are its own business, and its layout says what may change."""
    if not isinstance(bolt, StatefulBolt) or operator_of(bolt) is not None:
        return ()
    return tuple([name for name in TIMER_CALLBACKS if stateful.defines(bolt, name)])


def _find_table(bolt: Any) -> tuple[str, ...]:
    table = getattr(bolt, "table", "") if ability(bolt, JoinAbility)._is_join else ""
    if isinstance(table, str):
        return (table, DEFAULT) if table else ()
    return tuple(table) if isinstance(table, tuple) else ()
