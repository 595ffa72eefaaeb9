"""groupings: which tasks get a tuple?

Users declare a *grouping* (specs.py). A worker turns each subscription into a *chooser* (choosers.py), which picks task
indexes: positions in the sorted task ids of the receiving component. Nothing here depends on sockets, processes, credit
or tuples. A chooser sees only the values, and `blocked` flags that its owner updates.

Invariants
- Keys that are equal by `==` have the same `stable_hash` in every process and every run, so they go to one task.
- fields: key group = stable hash mod G, and key_groups.py has its task. Only the values matter: not the names of the
  fields, the emitting task, or which tasks are blocked.
- shuffle: while no target is blocked, the counts per target differ by at most one. Blocked targets are skipped, unless
  all are blocked. The worker may set other shares, and a preference for its own targets.
- partial key: a key has two candidates (one if there is only one task). all: every index once. global: index 0.
- The same seed and the same calls give the same results. Nothing depends on a clock or on hidden randomness.

Callers: the builder uses the specs, workers use the choosers. `stable_hash` is public.

Fields grouping hashes the key into one of 4,096 key groups, and a table gives each group its task. The table for n
tasks is that for n - 1 with one share taken away, so a rescaling moves the fewest groups and the plan need not store a
table (`key_groups.py`). Plans of format 1 give each task a range instead, until their next deploy. Keys that are equal
by `==` have the same hash in every process, so `1`, `True`, `1.0` and `Decimal(1)` go to one task. NaN and unhashable
keys are refused. Strings are hashed every time, because a cache that does not fit into the processor's is slower; other
keys are cached.
"""

from __future__ import annotations

from rainband.groupings.choosers import Chooser, make_chooser
from rainband.groupings.hashing import HASH_VERSION, key_group, stable_hash, task_of_group
from rainband.groupings.specs import CustomGrouping, Grouping

__all__ = [
    "HASH_VERSION",
    "Chooser",
    "CustomGrouping",
    "Grouping",
    "key_group",
    "make_chooser",
    "stable_hash",
    "task_of_group",
]
