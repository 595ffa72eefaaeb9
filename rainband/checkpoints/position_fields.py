"""Recognizes a position that is a dict of fields, such as {"offset": 7}, and not one of partitions. Pure.

Merging such dicts would give each task the offset of another. Only the spout's author knows for certain, so a change in
the number of tasks is a doubt, which --keep-state waives.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rainband.topology.plan import ComponentPlan

Fields = tuple[str, ...]


def list_fields(position: object) -> Fields:
    """Return the keys of a dict if they are plain words, and it has only one, or has values of different types."""
    if not isinstance(position, dict):
        return ()
    if not all(isinstance(key, str) and key.replace("_", "").isalpha() for key in position):
        return ()
    types = {float if type(value) is int else type(value) for value in position.values() if value is not None}
    return tuple(sorted(position)) if len(position) == 1 or len(types) > 1 else ()


def find_common_fields(spout: ComponentPlan, of_tasks: Collection[Fields]) -> Fields:
    """Return the fields that all tasks with a position have, unless the spout's `reads_from` names them as inputs."""
    if not spout.has_own_position or len(set(of_tasks)) != 1:
        return ()
    fields = next(iter(of_tasks))
    return () if any(name in fields for names in spout.reads.values() for name in names) else fields


def explain_fixed_tasks(old: ComponentPlan, new: ComponentPlan, of_tasks: Sequence[Fields]) -> str:
    """Return why the tasks of `new` cannot share the positions of `old`, or ''. A sole one can go to fewer tasks."""
    fields = find_common_fields(new, of_tasks)
    if not fields or new.tasks == old.tasks or (len(of_tasks) == 1 and new.tasks < old.tasks):
        return ""
    return f"its position() returns {', '.join(map(repr, fields))}, which seems to be no partition"
