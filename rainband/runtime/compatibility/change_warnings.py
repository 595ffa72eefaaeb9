"""Warns of changes that a deploy accepts, although the stored state may not fit them. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.runtime.compatibility.mapping import StateMapping
from rainband.runtime.compatibility.state_meaning import UNKNOWN
from rainband.runtime.compatibility.unmarked_steps import list_twins
from rainband.topology.plan import ComponentPlan


def find_doubts(mapping: StateMapping) -> Iterator[tuple[str, str]]:
    """Yield each new component whose state may not fit it, with a warning."""
    for name, old in sorted(mapping.old.components.items()):
        new = mapping.new.components.get(mapping.component(name))
        if new is None:
            yield from _find_timers_left_behind(mapping, old)
        elif not mapping.is_confirmed(name):
            yield from _find_unsure_meanings(mapping, old, new)


def find_steps_matched_by_order(mapping: StateMapping) -> Iterator[str]:
    """Yield a notice for a query's steps with equal layouts, if one of the plans cannot tell them apart."""
    if all(any(step.basis for step in plan.components.values()) for plan in (mapping.old, mapping.new)):
        return
    old_twins = list_twins(mapping.old)
    for kind, twins in list_twins(mapping.new).items():
        before = old_twins.get(kind, {})
        edited = [name for name in twins if before.get(name, twins[name]) != twins[name]]
        is_unsure = any(mapping.keeps_state(name) and (name, "") not in mapping.renamed for name in edited)
        changed = [name for name in {*before, *twins} if before.get(name) != twins.get(name)]
        if is_unsure and len(twins) > 1 and len(changed) > 1:  # one statement alone cannot have changed places
            yield (
                f"{', '.join(map(repr, twins))} get their state by their order in the script, because that state is "
                "from a release before 0.17.0. If their statements have changed places, use --rename-state, "
                "or deploy them in the old order first"
            )


def find_added_aggregates(mapping: StateMapping) -> Iterator[str]:
    """Yield a notice for each window whose `agg` gains aggregates. Without a window, that is refused."""
    for name, old in sorted(mapping.old.components.items()):
        if not (old.basis and old.basis.slots and "window" in old.layout and mapping.keeps_state(name)):
            continue
        new = mapping.new.components[mapping.component(name)]
        if added := [slot for slot in (new.basis or UNKNOWN).slots if slot not in old.basis.slots]:
            yield f"'{new.id}' gives None for {', '.join(added)} in the windows that are already open"


def _find_timers_left_behind(mapping: StateMapping, old: ComponentPlan) -> Iterator[tuple[str, str]]:
    if not old.waits or (old.id, "") in mapping.dropped:
        return
    for heir in sorted({mapping.state(old.id, state)[0] for state in old.states} - {""}):
        fix = f"To move them too, use --rename-state {old.id}={heir}"
        yield heir, f"'{heir}' takes over state of '{old.id}', but its pending timers never fire. {fix}"


def _find_unsure_meanings(mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> Iterator[tuple[str, str]]:
    for meaning in mapping.find_other_meanings(old, new):
        if not meaning.is_certain:
            dropped = "'*'" if old.kind == "spout" else old.id
            fix = f"If they do not mean the same, deploy with --drop-state {dropped}"
            yield new.id, f"{meaning.change}. {fix if meaning.may_be_harmless else meaning.fix}"
    if (old.id, "") in mapping.renamed or not mapping.keeps_state(old.id):
        return
    fix = f"If that is another step, deploy with --drop-state {old.id}"
    if mapping.steps.has_lost_name(old.id):
        if not mapping.steps.find_successor(old.id):  # otherwise the deploy is refused
            change = f"the automatic name '{old.id}' now refers to a step with other sources or sinks"
            yield new.id, f"{change}, which gets its state. {fix}"
    elif mapping.steps.has_other_spouts(old.id):
        yield new.id, f"'{old.id}' now reads only other sources, but keeps its state. {fix}"
