"""Makes the answers to questions about topologies and the cluster, without changing anything."""

from __future__ import annotations

import platform
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from rainband.build import VERSION
from rainband.core.config.resources import total
from rainband.errors import RainbandError, Refused, TopologyExists, TopologyNotFound, TopologyUnreadable, did_you_mean
from rainband.errors.passwords import without_passwords
from rainband.nimbus.deploys.lifecycle import Phase
from rainband.nimbus.entries import TopologyEntry, unreadable
from rainband.nimbus.hosts.registry import SupervisorRegistry
from rainband.nimbus.reporting.event_log import count_of
from rainband.records.requests import Done
from rainband.records.statistics import ClusterSummary, TopologySummary


def not_found(entries: Mapping[str, TopologyEntry], damaged: Mapping[str, str], name: str) -> RainbandError:
    """The error for a name that no readable topology has. `damaged` says why rows were set aside, by key."""
    if aside := unreadable(damaged, name):
        fix = "Its workers keep running. Restore the state of Nimbus, or kill it"
        reason = damaged[f"topology/{aside}"]
        return TopologyUnreadable(f"the stored state of {aside} cannot be read: {reason}", fix)
    names = sorted(entry.name for entry in entries.values())
    running = f"Running: {', '.join(names[:10])}" if names else "No topology is running"
    return TopologyNotFound(f"no topology is named {name[:80]!r}", did_you_mean(name, names) or running)


def name_in_use(name: str, entry: TopologyEntry) -> TopologyExists:
    """The error for a second topology with this name."""
    fix = "Submit with --replace to continue from its positions, kill it first, or choose another name"
    return TopologyExists(f"the name {name} is in use", f"{fix}. It is {entry.shown_status}")


def check_component(entry: TopologyEntry, component: str | None) -> None:
    """Raises Refused if the topology has no such component."""
    if component is not None and component not in entry.plan.components:
        known = sorted(name for name in entry.plan.components if not name.startswith("__"))
        fix = did_you_mean(component, known) or f"It has {', '.join(known)}"
        raise Refused(f"{entry.name} has no component {component[:80]!r}", fix)


def submit_answer(entry: TopologyEntry, missing: int) -> Done:
    """The answer to its Submit."""
    if entry.assignment is not None:
        return Done(entry.topology_id)
    wanted = entry.workers_wanted
    return Done(entry.topology_id, f"needs {count_of(wanted, 'slot')}, {wanted - missing} free")


def uptime_s(entry: TopologyEntry, wall: float) -> float:
    return max(0.0, wall - entry.row.submitted_at)


def summary(
    entry: TopologyEntry, *, missing: int, running: int, drained: bool, due_s: float | None, wall: float
) -> TopologySummary:
    """One row of the list. `due_s` is the rest of the wait of a kill or rebalance."""
    return TopologySummary(
        name=entry.name,
        topology_id=entry.topology_id,
        status=entry.shown_status,
        workers=entry.workers_wanted,
        executors=len(entry.plan.executors()),
        tasks=sum(component.tasks for component in entry.plan.components.values()),
        uptime_s=uptime_s(entry, wall),
        slots_missing=missing,
        due_s=due_s,
        workers_running=running,
        drained=drained,
        resources=entry.plan.resources_of(entry.plan.executors()),
        is_copying=entry.phase is Phase.COPYING,
        awaits_first_run=entry.row.awaits_first_run,
    )


def cluster(
    entries: Collection[TopologyEntry],
    registry: SupervisorRegistry,
    now: float,
    *,
    drained: Collection[str],
    nimbuses: tuple[str, ...],
    cluster_id: str,
    state: str,
    settings: dict[str, object],
) -> ClusterSummary:
    """The `nimbuses` (the leader first), the supervisors, and which of their slots are in use."""
    used: dict[str, dict[int, str]] = {}
    reservations: dict[str, list[dict[str, float]]] = {}
    for entry in entries:
        for supervisor in entry.supervisors:
            reservations.setdefault(supervisor, []).append(entry.resources_on(supervisor))
        for slot in entry.slots:
            used.setdefault(slot.supervisor, {})[slot.port] = entry.name
    supervisors = []
    for one in registry.summaries(used, now):
        reserved = total(reservations.get(one.supervisor, []))
        supervisors.append(replace(one, reserved=reserved, draining=one.supervisor in drained))
    return ClusterSummary(
        leader=nimbuses[0],
        nimbuses=nimbuses,
        supervisors=tuple(supervisors),
        cluster_id=cluster_id,
        leading_s=now - registry.liveness.began,
        state=state,
        version=VERSION,
        python=platform.python_version(),
        settings={key: without_passwords(one) if isinstance(one, str) else one for key, one in settings.items()},
    )
