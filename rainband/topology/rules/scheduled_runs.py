"""Decides whether the end of a spout closes all windows, or is only the end of one of several scheduled runs.

At the end of such a run the spout *rests*: it counts as idle, and event time stands still. Later windows, pairs and
timers stay in the state, so the runs together give the results of one job that follows its sources.
"""

from __future__ import annotations

from rainband.config.options import KEEP_OPEN
from rainband.topology.plan import ComponentPlan, Plan


def is_scheduled(plan: Plan, spout: ComponentPlan) -> bool:
    """Whether a later run is meant to continue the spout."""
    setting = plan.config.get(KEEP_OPEN)
    return spout.catches_up if setting is None else bool(setting)


def may_rest(plan: Plan, spout: ComponentPlan) -> bool:
    """Whether the spout is scheduled, and its rows have event times. The wall clock cannot stand still."""
    return is_scheduled(plan, spout) and spout.has_event_times


def find_needing_end(plan: Plan, spout: str) -> list[str]:
    """Return those of the spout and the bolts below it that have no results without the end of the input."""
    return sorted(name for name in {spout, *plan.downstream(spout)} if plan.components[name].needs_end)


def rests_at_end(plan: Plan, spout: str) -> bool:
    """Whether the spout leaves windows and timers open when it finishes."""
    return may_rest(plan, plan.components[spout]) and not find_needing_end(plan, spout)
