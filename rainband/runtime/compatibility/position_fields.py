"""Decides whether a position may be a dict of fields, such as {"page": 3, "row": 7}, and not one of partitions. Pure.

The rule: a key that consists of words counts as a partition only if `reads_from` lists it, or if it is in exactly one
of several tasks' positions. Other keys, such as 0 or "shard-0", always do, because a task may keep the partitions of
others, and a single position has nothing to be compared with.

Merging fields would give each task the offset of another. Only the spout's author knows for certain, so a change in
the number of tasks is a doubt, which --keep-state waives.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection

from rainband.topology.plan import ComponentPlan

WORDS = re.compile(r"(?:[^\W\d]|[ -])+")

Fields = tuple[str, ...]


def list_fields(position: object) -> Fields:
    """Return the keys of a dict that consist of words."""
    keys = position if isinstance(position, dict) else ()
    return tuple(sorted([key for key in keys if isinstance(key, str) and WORDS.fullmatch(key)]))


def find_common_fields(spout: ComponentPlan, of_tasks: Collection[Fields]) -> Fields:
    """Return the keys that do not count as partitions, given the result of `list_fields` for each task."""
    if not spout.has_own_position:
        return ()
    compared = [fields for fields in of_tasks if fields]
    holders = Counter(field for fields in compared for field in fields)
    declared = {name for names in spout.reads.values() for name in names}
    return tuple([field for field in sorted(holders.keys() - declared) if holders[field] > 1 or len(compared) == 1])


def explain_fixed_tasks(old: ComponentPlan, new: ComponentPlan, of_tasks: Collection[Fields]) -> str:
    """Return why the tasks of `new` cannot share the positions of `old`, or ''."""
    fields = find_common_fields(new, of_tasks)
    if not fields or new.tasks == old.tasks:
        return ""
    return f"its position() returns {', '.join(map(repr, fields[:5]))}, which reads_from() does not list as partitions"
