"""How long the scheduler takes to place many executors."""

from __future__ import annotations

import time

from benchmarks.harness import Cluster, Wish
from benchmarks.results import Result, WrongCount, result
from rainband.nimbus.placement.scheduler import place
from rainband.records.placement import Executor, Slot

SUPERVISORS = 1000
SLOTS = 10
COMPONENTS = 10
EXECUTORS = 10_000


def scheduler(cluster: Cluster, wish: Wish) -> Result:
    """Seconds to place 10,000 executors on slots of 1,000 supervisors, and to replace a lost supervisor."""
    each = EXECUTORS // COMPONENTS
    executors = [Executor(f"component-{c}", c * each + n, c * each + n) for c in range(COMPONENTS) for n in range(each)]
    slots = [Slot(f"supervisor-{s:04}", 6700 + n) for s in range(SUPERVISORS) for n in range(SLOTS)]
    began = time.perf_counter()
    placed = place(executors, wish.workers, {}, slots)
    first_s = time.perf_counter() - began
    gone = next(iter(placed.slots.values())).supervisor
    left = [slot for slot in slots if slot.supervisor != gone]
    began = time.perf_counter()
    again = place(executors, wish.workers, placed.slots, left)
    lost_s = time.perf_counter() - began
    moved = [executor for executor in executors if placed.slots[executor] != again.slots[executor]]
    if {placed.slots[executor].supervisor for executor in moved} != {gone} or len(again.slots) != EXECUTORS:
        raise WrongCount("the scheduler moved more than it had to, or placed less")
    return result(
        "scheduler", workers=wish.workers, acking=wish.acking, lost=0, duplicated=0,
        executors=EXECUTORS, supervisors=SUPERVISORS,
        placed_s=round(first_s, 3), supervisor_lost_s=round(lost_s, 3), executors_moved=len(moved),
    )  # fmt: skip
