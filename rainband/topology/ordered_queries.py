"""Makes a SQL query between bolts keep the order of its rows, if a later bolt needs that.

Keeping it costs a sort. A query is added before the bolts that read it, so only the whole topology can tell.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from rainband.topology.declared import Declaration, DeclaredComponent
from rainband.topology.graph import Topology, with_name
from rainband.topology.rules.row_order import find_needs

if TYPE_CHECKING:
    from rainband.topology.builder import TopologyBuilder


class OrderedForm(NamedTuple):
    """The query whose results come from `bolt`. `assemble` adds it to a new builder, for a keeper and its key."""

    bolt: str
    assemble: Callable[[str, Sequence[str]], TopologyBuilder]


def with_ordered_queries(declaration: Declaration, forms: Sequence[OrderedForm]) -> Declaration:
    """Return the declaration with the ordered form of each query that needs it. Raises InvalidTopology."""
    for form in reversed(forms):  # a query may pass its need on to an earlier one
        needs = find_needs(Topology(with_name(declaration)).plan.components).get(form.bolt)
        if not needs:
            continue
        key = frozenset.intersection(*[need.key for need in needs])
        builder = form.assemble(needs[0].keeper, sorted(key))
        ordered = {declared.id: declared for declared in builder._components}
        components = [_take_order(declared, ordered.get(declared.id)) for declared in declaration.components]
        warnings = [warning for warning in builder._warnings_given if warning not in declaration.warnings]
        declaration = replace(declaration, components=tuple(components), warnings=(*declaration.warnings, *warnings))
    return declaration


def _take_order(declared: DeclaredComponent, ordered: DeclaredComponent | None) -> DeclaredComponent:
    """The two forms of a bolt have the same name, inputs and state."""
    if ordered is None or declared.kind != "bolt":
        return declared
    return replace(ordered, site=declared.site, subscriptions=declared.subscriptions)
