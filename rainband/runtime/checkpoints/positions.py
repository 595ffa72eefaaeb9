"""Decodes the positions of spouts that a savepoint hands on, and merges those of several tasks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from rainband.core.config.settings import Config
from rainband.errors import UsageError
from rainband.messaging.codec.positions import parts_of
from rainband.messaging.codec.values import decode_rows
from rainband.topology.plan import Plan


def pickle_types_of(plan: Plan) -> frozenset[str]:
    return frozenset(Config.layer(plan.config)["topology.pickle.types"])


def decode_position(data: bytes, pickle_types: frozenset[str]) -> Any:
    """A position that Nimbus has handed on. It may have joined those of several tasks."""
    parts = [decode_rows(part, pickle_types)[0][0] for part in parts_of(data)]
    return parts[0] if len(parts) == 1 else merged_positions(parts)


def merged_positions(of_tasks: list[Any]) -> dict[Any, Any]:
    positions: dict[Any, Any] = {}
    for position in of_tasks:
        for partition, at in position.items():
            positions[partition] = later(positions[partition], at) if partition in positions else at
    return positions


def later(one: Any, other: Any) -> Any:
    """The later of two positions in one partition.

    A task may have kept the positions of other tasks, which `seek` has given to it. These do not advance, so they are
    older than those of the task that reads the partition.
    """
    try:
        return max(one, other)
    except TypeError:  # they have no order
        return other


def select_entries(position: dict[Any, Any], partitions: Any) -> dict[Any, Any]:
    """Return the entries of the `partitions` that a spout's `own_partitions` has returned."""
    if isinstance(partitions, str | bytes) or not isinstance(partitions, Iterable):
        raise UsageError(f"own_partitions() returned {partitions!r:.80}", "Return a list of keys of its position()")
    return {name: position[name] for name in partitions if name in position}
