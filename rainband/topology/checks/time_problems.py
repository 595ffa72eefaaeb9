"""Finds the timers, windows and joins that have no right result until their author chooses one. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from rainband.groupings.specs import FIELDS
from rainband.topology.checks.class_mistakes import is_ignored, may_backdate, user_classes
from rainband.topology.checks.time_warnings import is_join, list_next_timed_bolts
from rainband.topology.declared import Declaration, DeclaredComponent
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.traits.abilities import StepAbility, ability
from rainband.topology.traits.stateful import awaits


def find_time_problems(declaration: Declaration, plan: Plan) -> Iterator[str]:
    """Yield the problems of this module for each component."""
    for declared in declaration.components:
        planned = plan.components[declared.id]
        yield from _find_missing_event_time(planned, declaration, plan)
        yield from _find_async_timers(declared, planned)
        yield from _find_batch_times(declared, plan)
        yield from _find_swapped_keys(declared, planned)


def _find_missing_event_time(bolt: ComponentPlan, declaration: Declaration, plan: Plan) -> Iterator[str]:
    """Yield a problem if a bolt waits for late rows that have no event time.

    `lateness_s` shows that `event_time` was forgotten, unless a component gives the rows their time.
    """
    if not (bolt.waits and bolt.lateness_s) or bolt.only_combines:
        return
    for declared in declaration.components:
        is_above = declared.id == bolt.id or bolt.id in plan.downstream(declared.id)
        if is_above and (plan.components[declared.id].dated or may_backdate(declared.snapshot.original)):
            return
    yield (
        f"'{bolt.id}' has lateness_s, but no source above it has event_time, so each row would count at the time when "
        "it is read. Set event_time on the source. If you mean that time, set lateness_s to 0"
    )


def _find_async_timers(declared: DeclaredComponent, bolt: ComponentPlan) -> Iterator[str]:
    if bolt.waits_for_timers and awaits(declared.snapshot.original):
        yield (
            f"'{bolt.id}' is async, so its tuples cannot wait for its event-time timers, and a backlog may give other "
            "results than a live run. Move the timers to a plain bolt, or set in_order = False to accept that"
        )


def _find_batch_times(declared: DeclaredComponent, plan: Plan) -> Iterator[str]:
    """A query that keeps rows without a window, as DISTINCT does, loses the event time of each row."""
    if not ability(declared.snapshot.original, StepAbility)._has_batch_times:
        return
    if any(spout.dated and declared.id in plan.downstream(spout.id) for spout in plan.components.values()):
        for name in list_next_timed_bolts(plan, declared.id):
            yield (
                f"the rows of the query '{declared.id}' get the event time of their batch, so the results of '{name}' "
                "can vary between runs. Move that step into the query, or replace DISTINCT by key_by(...).first()"
            )


def _find_swapped_keys(declared: DeclaredComponent, planned: ComponentPlan) -> Iterator[str]:
    """Keys are compared by position, so a join whose sides list the same fields in another order finds no pair."""
    join = declared.snapshot.original
    if not is_join(join) or is_ignored(join, "key-order"):
        return
    keys = [key.field.split(", ") for key in planned.keyed_by]
    keys = keys or [list(source.fields) for source in planned.inputs if source.kind == FIELDS]
    waiver = 'set ignore_warnings = ["key-order"] in the class'
    if not user_classes(join):
        waiver = "pass a function to one key_by"
    for first, second in combinations(keys, 2):
        if first != second and sorted(first) == sorted(second):
            yield (
                f"'{declared.id}' joins the key {first} with {second}, but keys are compared by position, not by name. "
                f"List the fields in the same order. If they are swapped on purpose, {waiver}"
            )
            return
