"""Finds the topologies whose state would be lost with one host, for health and for drains. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.nimbus.hosts.partners import is_candidate, list_offers
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.records.checkpoints import CheckpointPart
from rainband.records.health import Finding, Verdict
from rainband.records.heartbeats import SupervisorHeartbeat
from rainband.runtime.health.checks import degraded

CATCH_UP_S = 5.0  # a large checkpoint may miss its second, which is no news


def list_copied_parts(topologies: KnownTopologies, known: KnownTopology) -> list[CheckpointPart]:
    """Return the parts of its last checkpoint that name their hosts. A savepoint has none, because it is at Nimbus."""
    last = topologies.last_checkpoint(known.entry)
    return [] if last is None else [part for part in last.parts if part.hosts]


def count_copies(topologies: KnownTopologies, known: KnownTopology) -> int | None:
    """Return the fewest living hosts that have a part of its last checkpoint, or None if it is not on hosts."""
    is_alive = topologies.registry.liveness.alive
    return min([sum(map(is_alive, part.hosts)) for part in list_copied_parts(topologies, known)], default=None)


def find_single_copies(topologies: KnownTopologies, known: KnownTopology, wall: float) -> Iterator[Finding]:
    """Yield a finding for each host whose part of the state has no copy, if the cluster has had several hosts."""
    registry = topologies.registry
    if wall < known.checkpoints.uncopied_since + CATCH_UP_S:
        return
    parts = list_copied_parts(topologies, known)
    for owner in sorted({part.hosts[0] for part in parts if not any(map(registry.liveness.alive, part.hosts[1:]))}):
        beat = registry.newest(owner)
        if beat is None or not registry.liveness.alive(owner):
            continue
        text = f"Only {owner} has its part of the state, because "
        if any(is_candidate(topologies, other, beat) for other in registry.alive_heartbeats()):
            reason, cure = _explain_missing_copy(beat)
            yield degraded("no_copy", f"{text}{reason}.", cure)
        elif set(registry.hosts().values()) != {beat.host}:
            reason = "the other hosts are down, drained, or cannot take copies"
            yield Finding(Verdict.HEALTHY, "no_copy", f"{text}{reason}.", "Start or upgrade a second host.")


def _explain_missing_copy(owner: SupervisorHeartbeat) -> tuple[str, str]:
    """Return the reason and the cure."""
    if owner.partner is None:
        return "no other host has room for a copy", "Free up twice the size of the state on another host."
    if owner.copy_trouble:
        cure = "Check that host, and that supervisor.copy.port is open between the hosts."
        return f"it cannot be copied: {owner.copy_trouble}", cure
    partner = owner.partner.supervisor
    return f"the copy on {partner} lags behind", f"If that lasts, check the disk of {partner}, and the network."


def has_last_copy(topologies: KnownTopologies, known: KnownTopology, supervisor: str) -> bool:
    """Whether this living supervisor has files of the topology whose owner is down."""
    is_alive = topologies.registry.liveness.alive
    parts = list_copied_parts(topologies, known)
    return is_alive(supervisor) and any(
        part.hosts[1:] == (supervisor,) and not is_alive(part.hosts[0]) for part in parts
    )


def awaits_copy(topologies: KnownTopologies, known: KnownTopology, leaving: str) -> bool:
    """Whether a part of its state would have only one host without `leaving`, but can soon have two."""
    registry, assignment = topologies.registry, known.entry.assignment
    for part in list_copied_parts(topologies, known):
        owner = registry.newest(part.hosts[0])
        if any(name != leaving and registry.liveness.alive(name) for name in part.hosts[1:]):
            continue
        if owner is None or not registry.liveness.alive(owner.supervisor):
            continue
        if assignment is None or part.generation != assignment.generation:  # its workers do not get to a checkpoint
            continue
        has_failed = bool(owner.copy_trouble) and owner.partner is not None and owner.partner.supervisor != leaving
        if not has_failed and list_offers(topologies, owner):
            return True
    return False
