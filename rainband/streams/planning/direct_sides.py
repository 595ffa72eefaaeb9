"""Finds the `key_by` steps that need no bolt, because the join after them can read their source itself. Pure.

A row with a bad key then fails in the source, for all of its readers. So the source must have no other reader, and
must be a `SourceSpout`, which stores such a row as a dead letter.

Their stages are named like all others first, so no other step's generated name depends on this choice.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from rainband.streams.graph.stages import Stage
from rainband.streams.graph.steps import Address, Head, Read, Step
from rainband.streams.running.stateful import Join, Lookup
from rainband.streams.running.with_state import can_group_sources, key_fields_of


def find_direct_sides(
    steps: Sequence[Step],
    stages: Sequence[Stage],
    source_fields: Mapping[Address, tuple[str, ...]],
    subscribed: Collection[Address],
) -> dict[Step, Read]:
    """Return each such `key_by` with its source.

    `source_fields` has the default stream of each `SourceSpout`. Bolts that were added as classes read `subscribed`.
    """
    readers = Counter([read.address for step in steps for read in step.inputs if isinstance(read, Read)])
    readers.update(subscribed)
    addressed = {name for name, _ in readers}
    candidates: dict[Step, Read] = {}
    for stage in stages:
        key_by = stage.first
        read = key_by.inputs[0]
        if key_by.method != "key_by" or stage.name in addressed or not isinstance(read, Read):
            continue
        if readers[read.address] == 1 and can_group_sources(key_by, source_fields.get(read.address, ())):
            candidates[key_by] = read
    return {side: candidates[side] for step in steps for side in _choose_sides(step, candidates)}


def _choose_sides(join: Step, candidates: Collection[Step]) -> list[Step]:
    if not (isinstance(join, Head) and isinstance(join.bolt, Join | Lookup)):
        return []
    # The bolt before a table also finds the keys of its deletions: see `table_joins.py`.
    sides = join.inputs[:1] if isinstance(join.bolt, Lookup) else join.inputs
    direct = [side for side in sides if side in candidates]
    # All inputs must be grouped by equally many fields, and a bolt sends any key as one.
    widths = {len(key_fields_of(side)) if side in direct else 1 for side in join.inputs}
    return direct if len(widths) == 1 else []
