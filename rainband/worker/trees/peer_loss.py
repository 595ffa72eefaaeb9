"""Handles the death of a peer: finds the trees that may have passed through it, and forwards the notice.

A worker forwards the death notice to every peer, before anything else that it sends to them. So the notice arrives
before the replays. Otherwise a worker could send a replay to the dead process before it knows of the death, and that
replay would be lost too.
"""

from __future__ import annotations

from collections.abc import Iterable

from rainband.messaging.links import frames
from rainband.messaging.links.frames import CONTROL
from rainband.messaging.links.pool import Links
from rainband.topology.plan import Plan
from rainband.worker.trees.tracker import TreeTracker


def spouts_affected(plan: Plan, tracker: TreeTracker, tasks: frozenset[int]) -> frozenset[int]:
    """The spout tasks whose tuples can reach the component of one of `tasks`, or whose trees one of `tasks` tracks."""
    lost = {plan.component_of[task] for task in tasks}
    return frozenset(
        task
        for ordinal, task in enumerate(tracker.root_tasks)
        if plan.downstream(plan.component_of[task]) & lost or tracker.acker_task_of_spout(ordinal) in tasks
    )


def forward_death(links: Links, peers: Iterable[str], address: str, incarnation: int, age_s: float) -> None:
    """Tell all `peers` that the process `incarnation` at `address` is dead. Peers that know already ignore it."""
    message = frames.peer_died(links.topology, links.incarnation, address, incarnation, age_s=age_s)
    for peer in peers:
        if peer != address:
            links.link(peer).send(CONTROL, message)
