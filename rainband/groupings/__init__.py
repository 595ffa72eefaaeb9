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
