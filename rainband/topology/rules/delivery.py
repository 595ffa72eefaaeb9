"""The setting `topology.sink.delivery`: which sinks write without waiting for a checkpoint, and which must not."""

from __future__ import annotations

from rainband.topology.plan import Plan

DELIVERY = "topology.sink.delivery"
EXACTLY_ONCE, AT_LEAST_ONCE = "exactly-once", "at-least-once"
KEEP_EXACT = f"Give this sink {DELIVERY} = '{EXACTLY_ONCE}' (in SQL: delivery = '{EXACTLY_ONCE}' in its WITH)"


def delivery_of(plan: Plan, name: str) -> str:
    """The delivery mode of a sink, or "" for any other component."""
    component = plan.components[name]
    if component.sink_key is None:
        return ""
    return str(component.config.get(DELIVERY, plan.config.get(DELIVERY, EXACTLY_ONCE)))


def is_at_least_once(plan: Plan, name: str) -> bool:
    """Whether the component is a sink that writes rows as they arrive."""
    return delivery_of(plan, name) == AT_LEAST_ONCE
