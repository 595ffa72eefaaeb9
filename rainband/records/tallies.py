"""How many rows each component has given up. These counts travel with checkpoints, so no restart changes them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from rainband.records.record import Record


class Tally(Record, frozen=True):
    """The rows that one component has given up. The latest of its `late` rows was `late_by_s` behind its clock."""

    dead_letters: int = 0
    late: int = 0
    late_by_s: float = 0.0

    def __add__(self, other: Tally) -> Tally:
        late_by_s = max(self.late_by_s, other.late_by_s)
        return Tally(self.dead_letters + other.dead_letters, self.late + other.late, late_by_s)


class Counted(Protocol):
    """The counts of one task."""

    @property
    def component(self) -> str: ...
    @property
    def dead_letters(self) -> int: ...
    @property
    def late(self) -> int: ...
    @property
    def late_by_s(self) -> float: ...


def tallies_of(counts: Iterable[Counted]) -> dict[str, Tally]:
    """The sums by component, without those that have given up nothing."""
    return summed({c.component: Tally(c.dead_letters, c.late, c.late_by_s)} for c in counts if c.dead_letters or c.late)


def summed(parts: Iterable[Mapping[str, Tally]]) -> dict[str, Tally]:
    found: dict[str, Tally] = {}
    for part in parts:
        for component, tally in part.items():
            found[component] = found.get(component, Tally()) + tally
    return found
