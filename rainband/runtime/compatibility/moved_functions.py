"""Finds a function of a stream that a deploy moves past the rows which wait in a step. Pure.

    old: map(add_tax) -> [rows wait] -> first        new: [rows wait] -> first -> map(add_tax)        taxed twice

A function has moved if the steps that such rows have yet to pass gain it while the other steps lose it, or the other
way round. So it also counts if two unnamed steps swap their names. It is known by its name, and by its code.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable
from typing import NamedTuple

from rainband.runtime.compatibility.mapping import StateMapping
from rainband.runtime.compatibility.waiting_inputs import WaitingInputs
from rainband.topology.plan import ComponentPlan, Plan

NAMED_CALL = re.compile(r"\b(?:map|flat_map|filter|map_batches)\((\w+)\)")  # in the title of a step


class MovedFunction(NamedTuple):
    change: str
    fix: str


def find_moved_function(mapping: StateMapping, name: str) -> MovedFunction | None:
    """Return what would go wrong for rows that wait in the old bolt `name`, unless the user has accepted that."""
    old = mapping.old.components[name]
    new = mapping.new.components.get(mapping.component(name))
    if new is None or old.kind != "bolt" or mapping.is_confirmed(name):
        return None
    waits_in = WaitingInputs(mapping, old, new).find_inserted_step() or new
    for list_marks in (_list_names, _list_fingerprints) if _has_fingerprints(mapping) else (_list_names,):
        was_ahead, was_behind = _count_marks(mapping.old, old, list_marks)
        ahead, behind = _count_marks(mapping.new, waits_in, list_marks)
        repeated = (ahead - was_ahead) & (was_behind - behind)
        skipped = (was_ahead - ahead) & (behind - was_behind)
        if not (repeated or skipped):
            continue
        function = min(repeated or skipped) if list_marks is _list_names else "a function"
        effect = "pass it again" if repeated else "skip it"
        accept = f"To accept that, use --keep-state {name}. " if new.id == name else ""
        return MovedFunction(
            f"{function} has moved past the rows that are waiting in '{name}', so they would {effect}",
            f"Move it back, or deploy once they are processed. {accept}To discard them, use --drop-state {name}",
        )
    return None


def _count_marks(
    plan: Plan, bolt: ComponentPlan, list_marks: Callable[[ComponentPlan], Iterable[str]]
) -> tuple[Counter[str], Counter[str]]:
    """Count the functions that the rows in `bolt` have yet to pass, and all others."""
    names_ahead = {bolt.id, *plan.downstream(bolt.id)}
    ahead: Counter[str] = Counter()
    behind: Counter[str] = Counter()
    for step in plan.components.values():
        counts = ahead if step.id in names_ahead else behind
        counts.update(list_marks(step))
    return ahead, behind


def _list_names(step: ComponentPlan) -> list[str]:
    return NAMED_CALL.findall(step.type_name) if step.is_step else []


def _list_fingerprints(step: ComponentPlan) -> tuple[str, ...]:
    return step.basis.functions if step.basis is not None else ()


def _has_fingerprints(mapping: StateMapping) -> bool:
    return mapping.has_same_bytecode and any(map(_list_fingerprints, mapping.old.components.values()))
