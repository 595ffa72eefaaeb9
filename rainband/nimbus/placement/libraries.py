"""Prefers the hosts that have the msgspec and cloudpickle of a topology's submitter, and reports the others. Pure.

rainband works with every version of both that it allows. But a topology's own code may call them too, and may then
give other results than in its tests. So other hosts get only the workers for which the preferred ones have no slot.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Set

from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.hosts.registry import SupervisorRegistry
from rainband.nimbus.placement.scheduler import choose_slots
from rainband.records.health import OTHER_LIBRARIES, Finding, Verdict
from rainband.records.heartbeats import SupervisorHeartbeat
from rainband.records.placement import Executor, Slot
from rainband.runtime.health.diagnosis import listed
from rainband.topology.plan import Plan


def describe_differences(plan: Plan, supervisor: SupervisorHeartbeat) -> list[str]:
    """Return the libraries whose versions differ, each as 'msgspec 0.20.0 instead of 0.23.0'."""
    names = (plan.packages.keys() & supervisor.packages.keys()) - {"rainband"}
    return [
        f"{name} {supervisor.packages[name]} instead of {plan.packages[name]}"
        for name in sorted(names)
        if supervisor.packages[name] != plan.packages[name]
    ]


def select_preferred_slots(
    entry: TopologyEntry,
    usable: Set[Slot],
    registry: SupervisorRegistry,
    where: Mapping[Executor, Slot],
    *,
    rebalance: bool,
) -> Set[Slot]:
    """Return the `usable` slots, but only as many with other libraries as the topology cannot do without.

    Its running workers leave such slots only in a `rebalance`. Those in `where` are the last to be left out.
    """
    other_hosts: set[str] = set()
    for pool in registry.pools():
        if describe_differences(entry.plan, pool.sample):
            other_hosts |= pool.names
    if not other_hosts:
        return usable
    others = {slot for slot in usable if slot.supervisor in other_hosts}
    if not rebalance:
        others -= entry.slots
    preferred = usable - others
    if not preferred:
        return usable
    missing = max(0, entry.workers_wanted - len(preferred))
    in_use = Counter(slot for slot in where.values() if slot in others)
    return preferred | set(choose_slots(missing, in_use, others))


def find_other_libraries(entry: TopologyEntry, registry: SupervisorRegistry) -> Iterator[Finding]:
    """Yield a finding for each difference on its hosts or, while it waits for slots, on those that it may get."""
    if entry.supervisors:
        return compare_libraries(entry.plan, entry.supervisors, registry, "Its workers on {} have")
    return predict_other_libraries(entry, (), registry)


def predict_other_libraries(
    entry: TopologyEntry, slots: Collection[Slot], registry: SupervisorRegistry
) -> Iterator[Finding]:
    """Yield a finding for each difference on the `slots` that it would get. Without any, it waits for any host."""
    hosts = {slot.supervisor for slot in slots or registry.usable(entry, taken=set())}
    return compare_libraries(entry.plan, hosts, registry, "Its workers may run on {}, with")


def compare_libraries(plan: Plan, hosts: Set[str], registry: SupervisorRegistry, opening: str) -> Iterator[Finding]:
    """`opening` has a place for the hosts. The findings change no verdict, because most topologies do not care."""
    hosts_by_difference: defaultdict[str, list[str]] = defaultdict(list)
    for supervisor in sorted(hosts):
        beat = registry.newest(supervisor)
        if beat is not None and (differences := describe_differences(plan, beat)):
            hosts_by_difference[" and ".join(differences)].append(supervisor)
    for difference, names in hosts_by_difference.items():
        text = (
            f"{opening.format(listed(names))} other libraries than it was submitted with: {difference}. "
            "If its own code uses them, results may differ."
        )
        cure = "Install the same versions on all hosts and where you submit from."
        yield Finding(Verdict.HEALTHY, OTHER_LIBRARIES, text, cure)
