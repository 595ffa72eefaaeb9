"""Finds the steps that need the end of the input, where several scheduled runs would not add up to one. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.core.config.options import KEEP_OPEN
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.rules.following import spouts_above
from rainband.topology.rules.scheduled_runs import find_needing_end, find_reread_components, is_scheduled, may_rest
from rainband.topology.streams import DEAD_LETTERS, LATE
from rainband.topology.traits.final_aggregates import FINAL, UPDATES_ON

WITHOUT_FINAL = (
    "Compute it from the rows instead of from final(), write it in SQL, which retracts earlier totals, or read all "
    "input in one run without stored state"
)


def find_schedule_problems(plan: Plan) -> Iterator[str]:
    """Yield each problem, with the ways out."""
    reread = find_reread_components(plan)
    for component in plan.components.values():
        if component.kind == "spout" and may_rest(plan, component):
            yield from _find_early_end(plan, component)
        elif FINAL in component.layout and component.id not in reread:
            yield from _find_repeated_totals(plan, component)


def _find_early_end(plan: Plan, spout: ComponentPlan) -> Iterator[str]:
    """A spout that has to end the input also closes the windows that the next run would continue."""
    needing = find_needing_end(plan, spout.id)
    below = [plan.components[name] for name in sorted(plan.downstream(spout.id))]
    waiting = [bolt for bolt in below if bolt.waits and bolt.may_get_late_rows]
    closed = [bolt.id for bolt in waiting if not (bolt.needs_end or bolt.only_combines)]
    if closed and spout.needs_end:
        yield (
            f"'{plan.labels.get(spout.id, spout.id)}' is a table that ends, so the query's results would be final "
            "after the first scheduled run. If it gets more rows, set follow = true, or catch_up = true on a lake "
            f"table. Otherwise set {KEEP_OPEN} to false"
        )
    elif closed and needing:
        yield (
            f"'{needing[0]}' has final() or debounce(), so each scheduled run would end the input, and close the "
            f"windows, pairs and timers of '{closed[0]}' early. Move that step to another job, or set {KEEP_OPEN} to "
            "false to accept this"
        )


def _find_repeated_totals(plan: Plan, aggregate: ComponentPlan) -> Iterator[str]:
    """Yield a problem if a stateful bolt reads the totals of a scheduled aggregate.

    Each run ends with the totals so far, which state below would add to those of the run before.
    """
    if any(is_scheduled(plan, plan.components[spout]) for spout in spouts_above(plan, aggregate.id)):
        for name in list_stateful_readers(aggregate, plan)[:1]:
            yield (
                f"'{name}' keeps state, and would get the totals of '{aggregate.id}' again in each scheduled run. "
                + WITHOUT_FINAL
            )


def list_stateful_readers(aggregate: ComponentPlan, plan: Plan) -> list[str]:
    """Return the bolts with state that the results of an aggregate's `final()` reach. Sinks do not count."""
    reached: set[str] = set()
    for name, bolt in plan.components.items():
        streams = {source.stream for source in bolt.inputs if source.component == aggregate.id} - {DEAD_LETTERS, LATE}
        if any(UPDATES_ON + stream not in aggregate.layout for stream in streams):
            reached |= {name, *plan.downstream(name)}
    return sorted(name for name in reached if plan.components[name].states and plan.components[name].sink_key is None)
