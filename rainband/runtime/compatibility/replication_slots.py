"""Names the replication slots of PostgreSQL sources, and finds the renames and kills that leave one behind. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING
from zlib import crc32

if TYPE_CHECKING:
    from rainband.topology.plan import ComponentPlan, Plan

NAME_LENGTH_MAX = 63


def name_slot(topology: str, spout: str) -> str:
    """Return the slot of a `PostgresChanges` that names none."""
    wish = f"rainband_{topology}_{spout}"
    name = re.sub(r"[^a-z0-9]", "_", wish.lower())
    return name if len(name) <= NAME_LENGTH_MAX else f"{name[:54]}_{crc32(wish.encode()):08x}"


def find_slot_changes(
    old_plan: Plan, old: ComponentPlan, new_plan: Plan, new: ComponentPlan
) -> Iterator[tuple[str, str]]:
    """Yield the problem and its fix if a spout would look for its position in another default slot.

    It does not adopt the old slot, because a topology that still runs may be reading it.
    """
    if not (_has_slot(old) and _has_slot(new)) or "slot" in new.reads:
        return
    old_slot = _find_slot(old_plan, old)
    new_slot = name_slot(new_plan.name, new.id)
    if old_slot != new_slot:
        problem = f"the position of '{old.id}' is in the replication slot {old_slot}"
        fix = f"Give it slot='{old_slot}' once no other topology reads that slot. A second copy needs an empty state"
        yield f"{problem}, but '{new.id}' would use {new_slot}", fix


def describe_left_slots(plan: Plan) -> Iterator[str]:
    """Yield a warning for each slot that stays in PostgreSQL when the topology and its state are deleted."""
    for spout in filter(_has_slot, plan.components.values()):
        slot = _find_slot(plan, spout)
        yield (
            f"PostgreSQL still has the replication slot {slot} of '{spout.id}', and keeps its log for it, which fills "
            f"the disk. Unless another topology will read it, run SELECT pg_drop_replication_slot('{slot}') there"
        )


def _find_slot(plan: Plan, spout: ComponentPlan) -> str:
    (slot,) = spout.reads.get("slot", [name_slot(plan.name, spout.id)])
    return slot


def _has_slot(spout: ComponentPlan) -> bool:
    return spout.captures_changes and spout.forgets_committed
