"""Lets a scheduled run keep a join's table if reading it again would give the same rows.

That is certain only if its files are the same, and no code of the user's sees a row before the join. A function or a
model may have been edited, or may depend on something else, such as the date.
"""

from __future__ import annotations

from typing import Any

from rainband.build import VERSION
from rainband.topology.graph import Topology
from rainband.topology.plan import Plan, consumers_of
from rainband.topology.rules.scheduled_runs import find_reread_components
from rainband.topology.traits.basis import make_digest
from rainband.topology.traits.spout_abilities import SourceAbility


def with_table_versions(topology: Topology) -> Topology:
    """Return the topology with `Plan.table_versions`. Call it just before the run, on the host that has the files."""
    reread = find_reread_components(topology.plan)
    versions: dict[str, str] = {}
    for name in sorted(reread):
        versions |= _find_versions(topology, name, reread)
    return topology._with_table_versions(versions) if versions else topology


def _find_versions(topology: Topology, name: str, reread: set[str]) -> dict[str, str]:
    """Return the version of a table for its spout and its `key_by` bolts, or nothing if it must be read again."""
    spout = topology.components[name]
    if not isinstance(spout, SourceAbility):
        return {}
    uses = _list_uses(topology.plan, name, reread)
    if not uses:
        return {}
    files = spout._list_file_versions()
    if not files:
        return {}
    joins: list[Any] = [topology.components[join] for _, join, _ in uses]
    keeps_none = [join.match_none for join in joins]  # otherwise a join stores no row whose key has a None
    version = make_digest([VERSION, topology.plan.components[name].digest, name, files, uses, keeps_none])
    return dict.fromkeys([name, *[step for step, _, _ in uses]], version)


def _list_uses(plan: Plan, spout: str, reread: set[str]) -> list[tuple[str, str, str]]:
    """Return each `key_by` bolt of a spout with its join and its fields, or nothing if the rows go anywhere else."""
    consumers = consumers_of(plan.components)
    uses = []
    for name in consumers[spout]:
        step = plan.components[name]
        if not step.only_runs_key_by or len(consumers[name]) != 1:
            return []
        join = plan.components[consumers[name][0]]
        if not join.is_stream_join or not join.keyed_by[1].field or join.id in reread:
            return []
        uses.append((name, join.id, join.keyed_by[1].field))
    return uses
