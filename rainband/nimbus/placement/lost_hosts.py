"""Decides whether the copies of its state free a topology from a host that is down, and where its tasks go. Pure.

    h1 is down, and h2 has copies of its files     its tasks move, to h2 if that has a free slot
    but a sink writes to a local file              they wait for h1, or for `rainband drain h1`
    or the copy on h2 was not current              they wait for h1

Copies free a topology only while one of its hosts is down. All other moves take a savepoint.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence, Set
from typing import NamedTuple

from rainband.messaging.zeromq.sockets import is_loopback
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.hosts.registry import SupervisorRegistry
from rainband.records.checkpoints import Checkpoint, CheckpointPart
from rainband.records.placement import Executor, Slot

RESTART = "Start the supervisor with its old directory, or run kill --drop-state and submit --from a savepoint."


class Obstacle(NamedTuple):
    """Why tasks wait for their host. `reason` follows "because"."""

    reason: str
    cure: str
    yields_to_drain: bool = False


def find_obstacle(
    entry: TopologyEntry, last: Checkpoint, down: Sequence[str], registry: SupervisorRegistry, drained: Collection[str]
) -> Obstacle | None:
    """Return why a topology with the checkpoint `last` must wait for the hosts that are `down`, if it must."""
    assert entry.assignment is not None
    if not all(any(map(registry.liveness.alive, part.hosts)) for part in last.parts):
        return Obstacle("no other host has that part of its state", RESTART)
    undrained = [name for name in down if name not in drained]
    shares_loopback = all(map(is_loopback, entry.assignment.hosts.values()))
    if undrained and (local_use := entry.plan.find_local_use(shares_loopback, last.local_secrets)):
        cure = f"Start the supervisor. To go on elsewhere, with the files there, run: rainband drain {undrained[0]}"
        return Obstacle(local_use, cure, yields_to_drain=True)
    return None


def place_at_copies(
    entry: TopologyEntry, last: Checkpoint, usable: Set[Slot], is_alive: Callable[[str], bool]
) -> dict[Executor, Slot]:
    """Return where its executors are, but with each lost slot replaced by a free one on a host that has its files."""
    parts_by_task = {task: part for part in last.parts for task in part.tasks}
    free = sorted(usable - entry.slots)
    replacements: dict[Slot, Slot] = {}
    for executor, slot in sorted(entry.where.items()):
        part = parts_by_task.get(executor.first)
        if part is None or slot in usable or slot in replacements or is_alive(slot.supervisor):
            continue
        if (replacement := next((other for other in free if other.supervisor in part.hosts), None)) is not None:
            free.remove(replacement)
            replacements[slot] = replacement
    return {executor: replacements.get(slot, slot) for executor, slot in entry.where.items()}


def find_sender(registry: SupervisorRegistry, topology_id: str, part: CheckpointPart) -> str:
    """Return the living supervisor that can best upload the files of a part, or '' if the part names none."""
    living = list(filter(registry.liveness.alive, part.hosts))
    for name in living:
        beat = registry.newest(name)
        if beat is None or (topology_id, part.hosts[0]) in beat.folders:  # or it has got a new disk
            return name
    return living[0] if living else ""
