"""Warns of changes that a deploy accepts, although the stored state may not fit them. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator

from rainband.checkpoints.bases import UNKNOWN
from rainband.checkpoints.mapping import StateMapping
from rainband.topology.plan import ComponentPlan

QUERY_NUMBER = re.compile(r"_\d+$")


def find_doubts(mapping: StateMapping) -> Iterator[tuple[str, str]]:
    """Yield each new bolt whose state may not fit it, with a warning."""
    for name, old in sorted(mapping.old.components.items()):
        new = mapping.new.components.get(mapping.component(name))
        if new is None:
            yield from _find_timers_left_behind(mapping, old)
        elif old.kind == "spout":
            yield from _find_other_time(mapping, old, new)
        elif not mapping.is_confirmed(name):
            yield from _find_uncalled_timers(old, new)
            yield from _find_unsure_meanings(mapping, old, new)


def find_steps_matched_by_order(mapping: StateMapping) -> Iterator[str]:
    """Yield a notice for a query's steps with equal layouts, if one of the plans cannot tell them apart."""
    twins: dict[tuple[str, str], list[str]] = {}
    for name, new in sorted(mapping.new.components.items()):
        if new.is_sql and new.states:
            twins.setdefault((QUERY_NUMBER.sub("", name), str(new.layout)), []).append(name)
    for names in twins.values():
        if len(names) > 1 and any(_may_have_moved(mapping, name) for name in names):
            yield (
                f"{', '.join(map(repr, names))} get their state by their order in the script, because one version, or "
                "Nimbus, is of a release before 0.17.0. If their statements have changed places, use --rename-state, "
                "or deploy them in the old order first"
            )


def _may_have_moved(mapping: StateMapping, name: str) -> bool:
    old = mapping.old.components.get(name)
    new = mapping.new.components[name]
    if old is None or (old.basis and new.basis) or (name, "") in mapping.renamed or not mapping.keeps_state(name):
        return False
    old_statements = mapping.old.components[old.inputs[0].component]
    new_statements = mapping.new.components[new.inputs[0].component]
    return old_statements.digest != new_statements.digest


def _find_timers_left_behind(mapping: StateMapping, old: ComponentPlan) -> Iterator[tuple[str, str]]:
    if not old.waits or (old.id, "") in mapping.dropped:
        return
    for heir in sorted({mapping.state(old.id, state)[0] for state in old.states} - {""}):
        fix = f"To move them too, use --rename-state {old.id}={heir}"
        yield heir, f"'{heir}' takes over state of '{old.id}', but its pending timers never fire. {fix}"


def _find_uncalled_timers(old: ComponentPlan, new: ComponentPlan) -> Iterator[tuple[str, str]]:
    """A bolt that gives up timers altogether no longer expects any, so it needs no warning."""
    callbacks = (new.basis or UNKNOWN).timers
    for callback in (old.basis or UNKNOWN).timers:
        if callbacks and callback not in callbacks:
            fix = "If its state waits for them, keep that method until they have fired"
            yield new.id, f"'{new.id}' no longer has {callback}, so its pending timers never fire. {fix}"


def _find_unsure_meanings(mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> Iterator[tuple[str, str]]:
    if not mapping.keeps_state(old.id):
        return
    is_renamed = (old.id, "") in mapping.renamed  # then it is not refused, because no option is left to confirm it
    for meaning in mapping.bases.find_other_meanings(old, new):
        if is_renamed or not meaning.is_certain:
            fix = f"If they do not mean the same, deploy with --drop-state {old.id}"
            yield new.id, f"{meaning.change}. {fix if meaning.may_be_harmless else meaning.fix}"
    if not is_renamed and mapping.steps.has_lost_name(old.id) and not mapping.steps.find_successor(old.id):
        change = f"the automatic name '{old.id}' now refers to a step with other sources or sinks, which gets its state"
        yield new.id, f"{change}. If that is another step, deploy with --drop-state {old.id}"


def _find_other_time(mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> Iterator[tuple[str, str]]:
    """Yield a bolt that keeps its watermark while the times of its rows get another meaning, with a warning."""
    before = (old.basis or UNKNOWN).time
    now = new.basis or UNKNOWN
    if not now.time or not set(before).isdisjoint(now.time):
        return
    if old.dated and not _has_both_times(old, new):
        return
    continued = {mapping.component(name) for name in mapping.old.components}
    for name in sorted(mapping.new.downstream(new.id) & continued):
        bolt = mapping.new.components[name]
        if bolt.waits and bolt.may_get_late_rows and bolt.states:
            was = ", ".join(map(repr, before)) or "that of arrival"
            change = f"the time of '{new.id}' was {was}, but is now {', '.join(map(repr, now.time))}"
            yield name, f"{change}. '{name}' keeps its watermark, so if the new times are earlier, rows will be late"
            return


def _has_both_times(old: ComponentPlan, new: ComponentPlan) -> bool:
    """Whether a version of a spout has both the old and the new field of the time, so that this is no rename."""
    if not (old.basis and old.basis.time and new.basis):
        return False
    times = {*old.basis.time, *new.basis.time}
    return times <= _list_fields(old) or times <= _list_fields(new)


def _list_fields(spout: ComponentPlan) -> set[str]:
    return {*(spout.basis or UNKNOWN).among, *[field for stream in spout.streams.values() for field in stream.fields]}
