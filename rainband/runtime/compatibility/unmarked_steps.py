"""Finds a query's moved steps if a plan is from before 0.17.0, and so has no recipes. Pure.

Savepoints keep such plans for ever. Without this, two INSERTs that have changed places would swap their state.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from rainband.runtime.compatibility.identity import pair_by_mark
from rainband.topology.plan import Plan, consumers_of

QUERY_NUMBER = re.compile(r"_\d+$")


def find_moves_without_recipes(old: Plan, new: Plan) -> dict[str, str]:
    moves: dict[str, str] = {}
    new_twins = list_twins(new)
    for kind, old_twins in list_twins(old).items():
        for name, other in _pair_twins(old_twins, new_twins.get(kind, {})).items():
            moves.update(zip(_list_bolts(old, name), _list_bolts(new, other), strict=False))
    return moves


def list_twins(plan: Plan) -> dict[tuple[str, str], dict[str, str]]:
    """Group a query's steps with state by their name without its number, and their layout.

    Each has the digest of the bolt above it, which holds its statements. Unlike a recipe, every plan has that.
    """
    twins: dict[tuple[str, str], dict[str, str]] = {}
    for name, step in sorted(plan.components.items()):
        if step.is_sql and step.states:
            kind = QUERY_NUMBER.sub("", name), str(step.layout)
            twins.setdefault(kind, {})[name] = plan.components[step.inputs[0].component].digest
    return twins


def _list_bolts(plan: Plan, step: str) -> list[str]:
    """Return a query's step, the bolt above it, and the bolt below if that has no other inputs."""
    bolts = [step, plan.components[step].inputs[0].component]
    readers = consumers_of(plan.components)[step]
    if len(readers) == 1 and all(source.component in bolts for source in plan.components[readers[0]].inputs):
        bolts += readers
    return bolts


def _pair_twins(before: Mapping[str, str], now: Mapping[str, str]) -> dict[str, str]:
    """Pair steps by their statements, if they were only reordered, added or removed.

    Those digests lack the labels of the results, so after any other edit, a new step could pass for an old one.
    """
    old_digests = set(before.values())
    new_digests = set(now.values())
    is_unedited = old_digests <= new_digests or new_digests <= old_digests
    return pair_by_mark(before, now) if len(before) > 1 and is_unedited else {}
