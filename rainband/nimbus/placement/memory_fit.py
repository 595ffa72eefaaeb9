"""Predicts whether a topology has enough memory on fewer workers, from what its running workers have measured. Pure.

    imports                           each worker needs them once
    what `open` and `prepare` added   goes with each task
    what a worker has gained since    is its state, which spreads evenly over the tasks of its component
      with state on disk              is a cache, which each worker has once
      without state                   goes with each task of its bolts, like a model that loads at the first row

A worker whose tasks have not opened reports only its size, so all of that counts as gained.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from rainband.core.config.resources import MEMORY
from rainband.nimbus.deploys.admission import SYSTEM
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.reporting.event_log import count_of
from rainband.nimbus.topologies import KnownTopologies, KnownTopology
from rainband.records.heartbeats import LoadedMemory, SupervisorHeartbeat, WorkerHeartbeat
from rainband.records.placement import Executor, Slot
from rainband.runtime.health.memory import MB, WARNING_SHARE
from rainband.topology.plan import Plan


@dataclass
class ComponentMemory:
    """The memory of one component, in bytes."""

    first_task: float = 0
    """What its first task in a worker loads."""
    further_task: float | None = None
    """What each further task there loads. None if no worker has two, so that they may or may not share a model."""
    gained_per_task: float = 0
    """What a task without state has gained since it was opened."""
    state: float = 0
    """The state of all its tasks."""

    def predict(self, tasks: int, of_tasks: int) -> float:
        """Return the memory of `tasks` in one worker, if the component has `of_tasks` in all."""
        further_task = self.first_task if self.further_task is None else self.further_task
        loaded = self.first_task + (tasks - 1) * further_task
        return loaded + tasks * self.gained_per_task + self.state * tasks / of_tasks


class TopologyMemory:
    """The memory of the running `workers` of `plan`, divided among its components."""

    def __init__(self, plan: Plan, workers: Sequence[WorkerHeartbeat]) -> None:
        self._has_state_on_disk = plan.has_state and plan.config.get("topology.state.memory.mb") is not None
        self._bolts = {name for name, component in plan.components.items() if component.kind == "bolt"}
        self._components: defaultdict[str, ComponentMemory] = defaultdict(ComponentMemory)
        self._imports_bytes = 0
        self._cache_bytes = 0
        for worker in workers:
            loaded_bytes = self._add_loaded(worker)
            self._add_gained(worker, max(0, used_bytes(worker) - loaded_bytes))

    def _add_loaded(self, worker: WorkerHeartbeat) -> int:
        """Returns the size of its imports and of what its present components have loaded."""
        loaded = worker.loaded_memory or LoadedMemory()
        self._imports_bytes = max(self._imports_bytes, loaded.imports_bytes)
        loaded_bytes = loaded.imports_bytes
        for name, tasks in Counter(task.component for task in worker.tasks).items():
            first, *further = loaded.components.get(name, ())[:tasks] or (0,)
            component = self._components[name]
            component.first_task = max(component.first_task, first)
            if further:
                component.further_task = max(component.further_task or 0, *further)
            loaded_bytes += first + sum(further)
        return loaded_bytes

    def _add_gained(self, worker: WorkerHeartbeat, gained_bytes: int) -> None:
        sizes = [(task.component, task.state.bytes or task.state.keys) for task in worker.tasks if task.state]
        total_size = sum(size for _, size in sizes)
        if total_size and self._has_state_on_disk:
            self._cache_bytes = max(self._cache_bytes, gained_bytes)
        elif total_size:
            for name, size in sizes:
                self._components[name].state += gained_bytes * size / total_size
        else:
            names = [task.component for task in worker.tasks]
            owners = [name for name in names if name in self._bolts] or names
            for name in owners:
                component = self._components[name]
                component.gained_per_task = max(component.gained_per_task, gained_bytes / len(owners))

    def predict(self, plan: Plan, executors: Sequence[Executor]) -> float:
        """Return the memory of a worker with these executors of `plan`, in bytes. New components count as empty."""
        tasks: Counter[str] = Counter()
        for executor in executors:
            tasks[executor.component] += executor.last - executor.first + 1
        sizes = [self._components[name].predict(count, len(plan.tasks[name])) for name, count in tasks.items()]
        return self._imports_bytes + self._cache_bytes + sum(sizes)


def used_bytes(worker: WorkerHeartbeat) -> int:
    """Return the memory of a worker. With a limit, its supervisor has measured it, together with its children."""
    return worker.limited_bytes or worker.rss_bytes


def describe_shortage(
    old: Plan,
    workers: Sequence[WorkerHeartbeat],
    new: Plan,
    slots: Mapping[Executor, Slot],
    supervisors: Mapping[str, SupervisorHeartbeat],
) -> str:
    """Return where memory would be short if what the `workers` of `old` hold moved to the `slots` of `new`, or ''."""
    memory = TopologyMemory(old, workers)
    executors_by_slot: defaultdict[Slot, list[Executor]] = defaultdict(list)
    for executor, slot in slots.items():
        executors_by_slot[slot].append(executor)
    needed_by_host: defaultdict[str, float] = defaultdict(float)
    for slot, executors in sorted(executors_by_slot.items()):
        supervisor = supervisors[slot.supervisor]
        needed_mb = memory.predict(new, executors) / MB
        needed_by_host[supervisor.host] += needed_mb
        if supervisor.worker_memory_mb is not None:
            limit_mb = max(supervisor.worker_memory_mb, new.resources_of(executors).get(MEMORY, 0.0))
            if needed_mb > WARNING_SHARE * limit_mb:
                need = f"a worker on {supervisor.host} would need about {needed_mb:,.0f} MB of memory"
                return f"{need}, which is over {WARNING_SHARE:.0%} of its limit of {limit_mb:,.0f} MB"
    return _describe_host_shortage(workers, needed_by_host)


def _describe_host_shortage(workers: Sequence[WorkerHeartbeat], needed_mb_by_host: Mapping[str, float]) -> str:
    """Memory that only moves between the workers of one host is never short."""
    total_mb = sum(map(used_bytes, workers)) / MB
    for host, needed_mb in needed_mb_by_host.items():
        local = [worker for worker in workers if worker.host == host]
        if not local or local[0].memory_left_bytes is None:
            continue
        left_mb = local[0].memory_left_bytes / MB
        added_mb = min(needed_mb, total_mb) - sum(map(used_bytes, local)) / MB
        if added_mb > WARNING_SHARE * left_mb:
            return f"{host} would need about {added_mb:,.0f} MB more memory, and has {left_mb:,.0f} MB left"
    return ""


def predict_shortage(topologies: KnownTopologies, known: KnownTopology, new: TopologyEntry) -> str:
    """Return why `known` may run out of memory if it continues as `new` on fewer workers, or ''."""
    old = known.entry
    workers = [beat for beat in map(known.reports.beat, sorted(old.slots)) if beat is not None and beat.rss_bytes]
    if not workers or new.workers_wanted >= len(old.slots):
        return ""
    slots = topologies.schedule_after(old, new, {}).slots
    names = {slot.supervisor for slot in slots.values()}
    supervisors = {name: beat for name in names if (beat := topologies.registry.newest(name)) is not None}
    slots = {executor: slot for executor, slot in slots.items() if slot.supervisor in supervisors}
    shortage = describe_shortage(old.plan, workers, new.plan, slots, supervisors)
    return f"with {count_of(new.workers_wanted, 'worker')}, {shortage}" if shortage else ""


def warn_of_shortage(topologies: KnownTopologies, known: KnownTopology, new: TopologyEntry) -> str:
    """Return the warning for a user whose rebalance or deploy may run out of memory, or ''."""
    if not (shortage := predict_shortage(topologies, known, new)):
        return ""
    command = f"rainband rebalance {new.name} -n {len(known.entry.slots)}"
    for name, component in sorted(known.entry.plan.components.items()):
        is_kept = name in new.plan.components and not name.startswith(SYSTEM)
        if is_kept and new.plan.components[name].executors < component.executors:
            command += f" -e {name}={component.executors}"
    return f"{new.name} may run out of memory: {shortage}. If it does, run: {command}"
