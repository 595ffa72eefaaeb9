"""Knows which slots and resources the other topologies leave for one, and places it there. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Set
from dataclasses import dataclass, replace

from rainband.core.config.resources import REQUIRED, Amounts, total, without
from rainband.errors import Refused
from rainband.nimbus.deploys.lifecycle import Phase
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.hosts.registry import SupervisorRegistry
from rainband.nimbus.placement import assignments, packing
from rainband.nimbus.placement.libraries import select_preferred_slots
from rainband.nimbus.placement.scheduler import Schedule
from rainband.nimbus.reporting.event_log import count_of
from rainband.records.placement import Executor, Slot


class Occupancy:
    """The slots in use, and the topology ids by name and by supervisor, so that no request has to scan all."""

    def __init__(self, entries: Iterable[TopologyEntry]) -> None:
        self.by_name: dict[str, str] = {}
        self.by_supervisor: dict[str, list[str]] = {}
        self.slots: set[Slot] = set()
        # Further claims to a slot. While a row cannot be read, its slots may be given to another topology.
        self.contested: Counter[Slot] = Counter()
        for entry in entries:
            self.add(entry)

    def add(self, entry: TopologyEntry) -> None:
        self.by_name[entry.name] = entry.topology_id
        self.contested.update(self.slots & entry.slots)
        self.slots |= entry.slots
        for supervisor in entry.supervisors:
            self.by_supervisor.setdefault(supervisor, []).append(entry.topology_id)

    def remove(self, entry: TopologyEntry) -> None:
        self.by_name.pop(entry.name, None)
        self.slots -= entry.slots.difference(self.contested)
        self.contested -= Counter(entry.slots)
        for supervisor in entry.supervisors:
            self.by_supervisor[supervisor].remove(entry.topology_id)
            if not self.by_supervisor[supervisor]:
                del self.by_supervisor[supervisor]


@dataclass(frozen=True)
class Capacity:
    """Reads the objects of the core directly. `drained` supervisors get no new workers."""

    entries: Mapping[str, TopologyEntry]
    damaged: Collection[str]
    registry: SupervisorRegistry
    drained: Collection[str]
    occupancy: Occupancy

    def named(self, name: str) -> TopologyEntry | None:
        return self.entries.get(self.occupancy.by_name.get(name, ""))

    def on(self, supervisor: str) -> list[TopologyEntry]:
        return [self.entries[topology_id] for topology_id in self.occupancy.by_supervisor.get(supervisor, ())]

    def is_full(self) -> bool:
        return all(pool.slots <= self.occupancy.slots for pool in self.registry.pools())

    def usable(self, entry: TopologyEntry, *, leaving: bool = False) -> set[Slot]:
        """The slots that it may use: free ones with the right versions, its own, and those of the topology it replaces.

        It keeps its slots on drained supervisors until it is `leaving`, which needs paused spouts.
        """
        running = self.named(entry.name) or entry
        taken = self._taken_by_others(running)
        # Topologies that cannot be read still run in their slots, which are known from the supervisors.
        if self.damaged:
            taken |= self.registry.held({key.partition("/")[2] for key in self.damaged})
        closed = set(self.drained) - (set() if leaving else entry.supervisors)
        found = self.registry.usable(entry, taken, closed, running.supervisors)
        found = {slot for slot in found if slot.supervisor not in self.drained or slot in entry.slots}
        if (avoided := self.registry.avoided_by(entry.name)) and not _is_deploy(running, entry):
            # A host that may have been repaired is better than none.
            found = {slot for slot in found if slot.supervisor not in avoided or slot in running.slots} or found
        return self.registry.one_per_address(found, preferred=running.slots | entry.slots)

    def schedule(self, entry: TopologyEntry, *, rebalance: bool) -> Schedule:
        """A rebalance leaves drained supervisors, unless there is no room elsewhere."""
        if rebalance and (found := self.elsewhere(entry)).slots:
            return found
        return self.place(entry, self.usable(entry), rebalance=rebalance)

    def elsewhere(self, entry: TopologyEntry) -> Schedule:
        """A rebalance without the drained supervisors."""
        return self.place(entry, self.usable(entry, leaving=True), rebalance=True)

    def in_place_of(self, old: TopologyEntry, new: TopologyEntry, renamed: Mapping[str, str]) -> Schedule:
        """Leave the tasks of a successor where their state is. If the sizes change, even the load out as well."""
        where = assignments.inherited_slots(old, new.plan, renamed)
        sizes = {renamed.get(name, name): one.executors for name, one in old.plan.components.items()}
        is_resized = any(sizes.get(name, one.executors) != one.executors for name, one in new.plan.components.items())
        rebalance = is_resized or new.plan.workers != old.plan.workers
        return self.place(new, self.usable(new), rebalance=rebalance, where=where)

    def after(self, entry: TopologyEntry, schedule: Schedule) -> Capacity:
        """What would be left after this move."""
        moved = assignments.with_schedule(entry, schedule, self.registry, {}, 0)
        entries = {**self.entries, entry.topology_id: moved}
        return replace(self, entries=entries, occupancy=Occupancy(entries.values()))

    def check(self, entry: TopologyEntry, workers: int) -> None:
        """Raises Refused unless there are slots for so many workers, and the resources for its plan."""
        if not self.registry.awaits():
            usable = self.usable(entry, leaving=True)
            _check_slots(entry, workers, len(usable))
            self._check_resources(entry, usable)

    def check_new(self, entry: TopologyEntry) -> None:
        """Raises Refused if resources are missing. For slots, a new topology may wait."""
        if not self.registry.awaits():
            self._check_resources(entry, self.registry.usable(entry, set(), set(self.drained)))

    def _check_resources(self, entry: TopologyEntry, usable: Set[Slot]) -> None:
        if entry.plan.resources and (shortage := self.place(entry, usable, rebalance=True).shortage):
            fix = "Request fewer resources, or start a supervisor with --resource NAME=AMOUNT. See: rainband list -v"
            raise Refused(f"{entry.name} does not fit: {shortage}", fix)

    def place(
        self, entry: TopologyEntry, usable: Set[Slot], *, rebalance: bool, where: Mapping[Executor, Slot] = {}
    ) -> Schedule:
        """Place it on the `usable` slots, if possible on those whose hosts have its own libraries."""
        where = where or entry.where
        preferred = select_preferred_slots(entry, usable, self.registry, where, rebalance=rebalance)
        if len(preferred) < len(usable):
            schedule = self._place_within_resources(entry, preferred, where, rebalance)
            if schedule.slots and not schedule.missing:
                return schedule
        return self._place_within_resources(entry, usable, where, rebalance)

    def _place_within_resources(
        self, entry: TopologyEntry, usable: Set[Slot], where: Mapping[Executor, Slot], rebalance: bool
    ) -> Schedule:
        even = assignments.place_executors(entry, where, usable, rebalance=rebalance)
        if not entry.plan.resources or not even.slots:
            return even
        needs = {executor: entry.plan.resources_of([executor]) for executor in even.slots}
        asked, workers = total(needs.values()), entry.workers_wanted
        free = {name: self._free(entry, name, asked, rebalance) for name in {slot.supervisor for slot in usable}}
        if packing.fits(needs, even.slots, free):
            return even
        if packed := packing.pack(needs, workers, where, usable, free):
            found = Schedule(packed, workers - len(set(packed.values())))
        else:
            found = Schedule({}, workers - len(entry.slots & usable), packing.shortage(needs, workers, free))
        is_as_good = packed and found.missing <= even.missing
        return found if is_as_good or entry.plan.config.get(REQUIRED, True) else even

    def _free(self, entry: TopologyEntry, supervisor: str, asked: Amounts, rebalance: bool) -> Amounts:
        own, beat = entry.resources_on(supervisor), self.registry.newest(supervisor)
        if beat is None:
            return own
        if beat.resources is None:
            return asked
        others = [other for other in self.on(supervisor) if other.name != entry.name]
        free = without(beat.resources, total([other.resources_on(supervisor) for other in others]))
        # What runs keeps running, even if its supervisor has come back with less.
        return free if rebalance else free | {name: max(free.get(name, 0.0), own[name]) for name in own}

    def _taken_by_others(self, running: TopologyEntry) -> set[Slot]:
        return self.occupancy.slots - running.slots.difference(self.occupancy.contested)


def _is_deploy(running: TopologyEntry, entry: TopologyEntry) -> bool:
    """Whether `entry` is a new version, which may well run where the old one has failed."""
    has_rescaled_successor = running.row.successor is not None and running.phase is not Phase.REPLACING
    return entry.topology_id != running.topology_id and not has_rescaled_successor


def _check_slots(entry: TopologyEntry, wanted: int, usable: int) -> None:
    """Check that there is a usable slot for each wanted worker. Raises Refused."""
    if usable < wanted:
        raise Refused(
            f"{entry.name} cannot have {wanted} workers: {count_of(usable, 'slot')} free or its own",
            "Use fewer workers, or start another supervisor",
        )
