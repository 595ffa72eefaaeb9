"""Snapshots of a source's positions that take constant time, however many partitions it has. Pure.

The engine notes a spout's position before each call, but stores very few of those. A copy for each call would make
reading a folder quadratic in its files.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


class PositionLog:
    """The `current` position of each partition, also kept as an earlier copy and the changes since."""

    def __init__(self) -> None:
        self.current: dict[str, Any] = {}
        self._base: dict[str, Any] = {}
        self._changes: list[tuple[str, Any]] = []

    def set(self, partition: str, position: Any) -> None:
        """Record a position. None removes the partition."""
        _apply(self.current, partition, position)
        self._changes.append((partition, position))
        if len(self._changes) > len(self._base):  # new objects, because snapshots share the old ones
            self._base = dict(self.current)
            self._changes = []

    def snapshot(self, notes: dict[str, Any]) -> PositionSnapshot:
        return PositionSnapshot(self._base, self._changes, len(self._changes), notes)


@dataclass(slots=True, eq=False)
class PositionSnapshot:
    """The positions after the first `length` of the `changes`. Any thread may read it."""

    base: dict[str, Any]
    changes: list[tuple[str, Any]]
    length: int
    notes: dict[str, Any]

    def is_same(self, other: PositionSnapshot) -> bool:
        return self.changes is other.changes and (self.length, self.notes) == (other.length, other.notes)


def resolve_position(position: object) -> object:
    """Return the dict that a snapshot stands for, and any other position unchanged."""
    if not isinstance(position, PositionSnapshot):
        return position
    positions = position.base | position.notes
    for change in position.changes[: position.length]:
        _apply(positions, *change)
    return positions


def _apply(positions: dict[str, Any], partition: str, position: Any) -> None:
    if position is None:
        positions.pop(partition, None)
    else:
        positions[partition] = position
