"""Finds workers that cannot reach each other although both run. Pure.

A worker knows only that a peer does not answer. If that peer reports to Nimbus all the while, the link is at fault.
"""

from __future__ import annotations

from collections.abc import Iterator

from rainband.messaging.links.silence import UNREACHED_S
from rainband.messaging.zeromq.sockets import is_loopback
from rainband.nimbus.hosts.registry import SupervisorRegistry
from rainband.nimbus.topologies import KnownTopology
from rainband.records.health import Finding
from rainband.runtime.health.checks import degraded, failing

FINDINGS_MAX = 5
CURE = "Check the network and the firewalls between the two hosts. To do without one of them: rainband drain HOST"
HOST_CURE = "Give each supervisor a key, and set its supervisor.host to an address that the other machines can reach."


def broken_links(known: KnownTopology, now: float) -> Iterator[Finding]:
    """One finding for each pair of hosts."""
    assignment = known.entry.assignment
    if assignment is None:
        return
    steady = known.reports.steady(now, UNREACHED_S)
    slots = {assignment.address(slot): slot for slot in sorted(steady)}
    findings: dict[frozenset[str], Finding] = {}
    for address, slot in slots.items():
        for peer in steady[slot].unreached:
            if peer in slots:
                here, there = slot.supervisor, slots[peer].supervisor
                text = f"The link between the workers on {here} ({address}) and {there} ({peer}) is broken."
                is_local = here != there and any(is_loopback(assignment.hosts[name]) for name in (here, there))
                finding = failing("broken_link", text, HOST_CURE if is_local else CURE)
                findings.setdefault(frozenset([here, there]), finding)
    yield from list(findings.values())[:FINDINGS_MAX]


def shared_addresses(known: KnownTopology, registry: SupervisorRegistry) -> Iterator[Finding]:
    """Two supervisors with one address, if the topology has a slot on both, or lacks a slot for that reason."""
    slots = set(known.entry.slots)
    if known.missing:
        slots.update(*[pool.slots for pool in registry.pools()])
    owners: dict[str, str] = {}
    for slot in sorted(slots):
        if (beat := registry.newest(slot.supervisor)) is None:
            continue
        address = f"{beat.host}:{slot.port}"
        if owners.setdefault(address, slot.supervisor) != slot.supervisor:
            text = f"The supervisors {owners[address]} and {slot.supervisor} both have the address {address}."
            yield (degraded if known.missing else failing)("broken_link", text, HOST_CURE)
            return
