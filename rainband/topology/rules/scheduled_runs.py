"""Decides whether the end of a spout closes all windows, or is only the end of one of several scheduled runs.

At the end of such a run the spout *rests*: it counts as idle, and event time stands still. Later windows, pairs and
timers stay in the state, so the runs together give the results of one job that follows its sources.

A finite table is not continued, because any of its rows may have changed. Each run reads it again, and first forgets
all that came from it. That is possible only if its rows go nowhere but into the tables of joins:

    prices.csv -> map -> count -> table of a join     read again, and the count and the table start empty
    prices.csv -> table of a join, and a sink         continued, because the sink would get its rows twice

A local run keeps a table that is certain to be the same: see local/table_versions.py.
"""

from __future__ import annotations

from rainband.core.config.options import KEEP_OPEN
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.streams import DEAD_LETTERS


def is_scheduled(plan: Plan, spout: ComponentPlan) -> bool:
    """Whether a later run is meant to continue the spout."""
    setting = plan.config.get(KEEP_OPEN)
    return spout.catches_up if setting is None else bool(setting)


def is_continued(plan: Plan, spout: ComponentPlan) -> bool:
    """Whether the spout is scheduled, and the next run starts at its position."""
    return is_scheduled(plan, spout) and spout.id not in find_reread_components(plan)


def may_rest(plan: Plan, spout: ComponentPlan) -> bool:
    """Whether the spout is continued, and its rows have event times. The wall clock cannot stand still."""
    return spout.has_event_times and is_continued(plan, spout)


def find_needing_end(plan: Plan, spout: str) -> list[str]:
    """Return those of the spout and the bolts below it that have no results without the end of the input."""
    return sorted(name for name in {spout, *plan.downstream(spout)} if plan.components[name].needs_end)


def rests_at_end(plan: Plan, spout: str) -> bool:
    """Whether the spout leaves windows and timers open when it finishes."""
    return may_rest(plan, plan.components[spout]) and not find_needing_end(plan, spout)


def runs_repeatedly(plan: Plan) -> bool:
    """Whether a start from stored state is the next run of a job that ends, and not a deploy of an endless one."""
    spouts = [component for component in plan.components.values() if component.kind == "spout"]
    if all(spout.is_static for spout in spouts):
        return True
    return any(spout.catches_up or spout.is_bounded or is_scheduled(plan, spout) for spout in spouts)


def find_reread_components(plan: Plan) -> set[str]:
    """Return the finite tables that each run reads again, and the bolts between them and their joins."""
    if not any(component.table_states for component in plan.components.values()) or not runs_repeatedly(plan):
        return set()
    names = {name for name, component in plan.components.items() if component.is_static or component.inputs}
    while unfit := {name for name in names if not _only_fills_tables(plan, plan.components[name], names)}:
        names -= unfit
    return names


def find_reread_states(plan: Plan, reread: set[str]) -> set[tuple[str, str]]:
    """Return the states, each with its bolt, that the `reread` components fill again in other bolts."""
    joins = [bolt for bolt in plan.components.values() if bolt.id not in reread and _gets_table_from(bolt, reread)]
    return {(bolt.id, state) for bolt in joins for state in bolt.table_states}


def _only_fills_tables(plan: Plan, component: ComponentPlan, names: set[str]) -> bool:
    """Whether all of its rows come from `names`, and go to them or into a table that only they fill."""
    if component.sink_key is not None or any(source.component not in names for source in component.inputs):
        return False
    readers = [
        (bolt, source)
        for bolt in plan.components.values()
        for source in bolt.inputs
        if source.component == component.id and source.stream != DEAD_LETTERS
    ]
    return bool(readers) and all(
        bolt.id in names or (source.is_side and _gets_table_from(bolt, names)) for bolt, source in readers
    )


def _gets_table_from(bolt: ComponentPlan, names: set[str]) -> bool:
    return bool(bolt.table_states) and all(source.component in names for source in bolt.inputs if source.is_side)
