"""Sets of key groups. A set is an integer with one bit for each group. Pure."""

from __future__ import annotations

import re
import zlib
from functools import lru_cache

from rainband.topology.plan import ComponentPlan


def group_count(component: ComponentPlan) -> int:
    """Without key fields, all rows have the key (), and are in one group that belongs to the first task."""
    return component.key_groups if component.key_fields else 1


def groups_by_task(component: ComponentPlan) -> tuple[int, ...]:
    """The groups of each task of a component, by the index of the task."""
    return _by_task(tuple(component.owners) if component.key_fields else (0,), component.tasks)


@lru_cache(maxsize=16)
def _by_task(owners: tuple[int, ...], tasks: int) -> tuple[int, ...]:
    found = [0] * tasks
    for group, index in enumerate(owners):
        found[index] |= 1 << group
    return tuple(found)


def runs_of(groups: int) -> list[tuple[int, int]]:
    """The first and the last group of each run of neighbours."""
    return [(run.start(), run.end() - 1) for run in re.finditer("1+", f"{groups:b}"[::-1])]


def flags_of(groups: int) -> bytes:
    """A byte for each group up to the last one of the set, which is "1" or "0"."""
    return f"{groups:b}"[::-1].encode()


def from_to(first: int, last: int) -> int:
    return (2 << last) - (1 << first)


@lru_cache(maxsize=1024)
def packed(groups: int) -> bytes:
    """The set as it is stored and sent. The groups of a task are a few runs, so it is short."""
    return zlib.compress(groups.to_bytes((groups.bit_length() + 7) // 8, "little"))


def unpacked(data: bytes) -> int:
    return int.from_bytes(zlib.decompress(data), "little")
