"""Finds workers that cannot reach each other although both run. Pure.

A worker knows only that a peer does not answer. If that peer reports to Nimbus all the while, the link is at fault.
"""

from __future__ import annotations

from collections.abc import Iterator

from rainband.messaging.silence import UNREACHED_S
from rainband.metrics.proofs import failing
from rainband.nimbus.topologies import KnownTopology
from rainband.records.health import Finding

FINDINGS_MAX = 5
CURE = "Check the network and the firewalls between the two hosts. To do without one of them: rainband drain HOST"


def broken_links(known: KnownTopology, now: float) -> Iterator[Finding]:
    """One finding for each pair of hosts."""
    assignment = known.entry.assignment
    if assignment is None:
        return
    steady = known.reports.steady(now, UNREACHED_S)
    slots = {assignment.address(slot): slot for slot in sorted(steady)}
    texts: dict[frozenset[str], str] = {}
    for address, slot in slots.items():
        for peer in steady[slot].unreached:
            if peer in slots:
                here, there = slot.supervisor, slots[peer].supervisor
                text = f"The link between the workers on {here} ({address}) and {there} ({peer}) is broken."
                texts.setdefault(frozenset([here, there]), text)
    for text in list(texts.values())[:FINDINGS_MAX]:
        yield failing("broken_link", text, CURE)
