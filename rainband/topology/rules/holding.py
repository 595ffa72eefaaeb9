"""What the tuples that a ManualBolt holds mean for the rest of a stateful topology. Pure."""

from __future__ import annotations

from rainband.topology.plan import Plan
from rainband.topology.rules.spout_acks import awaited_bolts


def keeps_trees(plan: Plan, name: str) -> bool:
    """Whether a held tuple stays in its tree, because a watermark below the bolt or a spout's ack must wait for it."""
    below = [plan.components[other] for other in plan.downstream(name)]
    has_state_below = any(bolt.stateful and bolt.sink_key is None for bolt in below)
    return (has_state_below and name in plan.timed) or name in awaited_bolts(plan)


def find_stalled_bolts(plan: Plan, name: str) -> list[str]:
    """Return the event-time bolts above a ManualBolt whose own watermark waits for the tuples that it holds."""
    if not keeps_trees(plan, name):
        return []
    reached = [name]
    stalled: set[str] = set()
    for bolt in reached:  # which grows
        for source in plan.components[bolt].inputs:
            if source.component in plan.time_sources:  # it has started the tree
                stalled |= plan.downstream(source.component)
            elif source.component not in reached:
                reached.append(source.component)
    return sorted(other for other in stalled if plan.components[other].waits and name in plan.downstream(other))
