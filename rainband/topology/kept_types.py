"""Plans the SQL of a topology again, with the types that were inferred when its job began."""

from __future__ import annotations

from dataclasses import replace

from rainband.errors import RainbandError
from rainband.topology.declared import Declaration, InferringQuery, TypesBySpout
from rainband.topology.graph import Topology
from rainband.topology.ordered_queries import with_ordered_queries
from rainband.topology.plan import ComponentPlan


def read_inferred_types(spout: ComponentPlan) -> dict[str, str]:
    """Return the inferred type of each column of a SQL source. Plans before 0.20.0 have none."""
    return spout.basis.inferred if spout.basis else {}


def with_kept_types(topology: Topology, kept: TypesBySpout) -> Topology | None:
    """Return the topology with these types, or None if its queries make no sense with them."""
    if not kept:
        return topology
    declaration = topology._declaration
    try:
        for query in declaration.inferring_queries:
            if not query.components.isdisjoint(kept):
                declaration = _plan_again(declaration, query, kept)
        return Topology(declaration, topology.project)
    except RainbandError:
        return None


def _plan_again(declaration: Declaration, query: InferringQuery, kept: TypesBySpout) -> Declaration:
    builder = query.assemble(kept)
    sites = {declared.id: declared.site for declared in declaration.components}
    components = [declared for declared in declaration.components if declared.id not in query.components]
    for declared in builder._components:
        for convert in declaration.spout_conversions if declared.kind == "spout" else ():
            declared = convert(declared)
        components.append(replace(declared, site=sites.get(declared.id, declared.site)))
    earlier_forms = [form for form in declaration.earlier_forms if form.replaces != query.components]
    refusals = [refusal for refusal in declaration.refusals if refusal not in query.refusals]
    declaration = replace(
        declaration,
        components=tuple(components),
        outline=builder._outline or declaration.outline,
        earlier_forms=(*earlier_forms, *builder._earlier_forms),
        refusals=(*refusals, *builder._refusals),
    )
    return with_ordered_queries(declaration, builder._ordered_forms)
