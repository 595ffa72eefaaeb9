"""How many rows each component has given up. These counts travel with checkpoints, so no restart changes them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from rainband.records.record import Record


class Tally(Record, frozen=True):
    """The rows that one component has given up. The latest of its `late` rows was `late_by_s` behind its clock.

    `evicted` counts the stored ones that were moved to overflow files. For a spout, `late_by_s` is the disorder of
    all its rows. `letters_replayed` counts the dead letters that were replayed.
    """

    dead_letters: int = 0
    late: int = 0
    late_by_s: float = 0.0
    evicted: int = 0
    letters_replayed: int = 0

    def __add__(self, other: Tally) -> Tally:
        late_by_s, evicted = max(self.late_by_s, other.late_by_s), self.evicted + other.evicted
        replayed = self.letters_replayed + other.letters_replayed
        return Tally(self.dead_letters + other.dead_letters, self.late + other.late, late_by_s, evicted, replayed)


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
    @property
    def evicted(self) -> int: ...
    @property
    def letters_replayed(self) -> int: ...


def tallies_of(counts: Iterable[Counted]) -> dict[str, Tally]:
    """The sums by component, without those that have given up nothing."""
    tallies = [(one.component, Tally(*[getattr(one, name) for name in Tally.__struct_fields__])) for one in counts]
    return summed({component: tally} for component, tally in tallies if tally != Tally())


def summed(parts: Iterable[Mapping[str, Tally]]) -> dict[str, Tally]:
    found: dict[str, Tally] = {}
    for part in parts:
        for component, tally in part.items():
            found[component] = found.get(component, Tally()) + tally
    return found
