"""Decides whether the tasks of a spout share their positions. Pure.

The rule: a position that a user has written belongs to its task, unless the spout defines `own_partitions`.

Without that method, its tasks cannot change in number. A deploy that changes the spout is a doubt if the keys of their
dicts may be partitions that go to other tasks: if `reads_from` has changed or, with state, if those keys differ.
--keep-state waives all three. A deploy that changes neither the spout nor its tasks is like a crash, and is no doubt.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rainband.topology.plan import ComponentPlan

DECLARE = (
    "If the keys of its position() are partitions, add a method that lists those of each task, "
    "such as `def own_partitions(self): return self.shards`"
)


def shares_position(spout: ComponentPlan) -> bool:
    """Whether a dict that is its position has an entry for each partition."""
    return not spout.has_own_position or spout.declares_partitions


def is_unchanged(old: ComponentPlan, new: ComponentPlan) -> bool:
    """Whether a spout has the same class, arguments, input and tasks as before."""
    return (old.digest, old.reads, old.tasks) == (new.digest, new.reads, new.tasks)


def explain_fixed_tasks(old: ComponentPlan, new: ComponentPlan) -> str:
    """Return why the tasks of `new` cannot share the positions of `old`, or ''."""
    return "" if shares_position(new) or new.tasks == old.tasks else "it does not define own_partitions()"


def may_move_partitions(old: ComponentPlan, new: ComponentPlan) -> bool:
    """Whether the tasks may divide another input among them, without getting each other's positions."""
    return new.tasks > 1 and old.reads != new.reads and not shares_position(new)


def has_uneven_keys(old: ComponentPlan, new: ComponentPlan, positions: Sequence[Mapping[Any, Any]]) -> bool:
    """Whether one task of a changed spout has stored a key that another lacks, and would not get."""
    if shares_position(new) or is_unchanged(old, new):
        return False
    return any(position.keys() != positions[0].keys() for position in positions)


def has_stale_entries(old: ComponentPlan, new: ComponentPlan, positions: Sequence[Mapping[Any, Any]]) -> bool:
    """Whether a spout gains `own_partitions` while they move, and nothing tells which entry of one is the latest.

    Until then, a task may have stored the entries of others. Of two offsets, the higher one is the later.
    """
    if shares_position(old) or not new.declares_partitions or (old.reads, old.tasks) == (new.reads, new.tasks):
        return False
    first: dict[Any, Any] = {}
    entries = [(first.setdefault(name, at), at) for position in positions for name, at in position.items()]
    return any(first_at != at and not isinstance(at, int | float) for first_at, at in entries)
