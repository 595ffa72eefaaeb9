"""Follows a replay of dead letters through the workers' answers, and adds up its result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from rainband.records.letters import Replayed, ReplayProgress
from rainband.records.statistics import Statistics
from rainband.topology.plan import Plan
from rainband.topology.streams import DEAD_LETTERS, LATE

Generation = tuple[str, int]
"""A topology's id and the generation of its assignment."""


@dataclass(frozen=True)
class ReplayRound:
    """The workers' answers to one question."""

    progress: Mapping[str, ReplayProgress]
    """By worker."""
    generation: Generation | None
    """That of the workers, or None if it changed during the question."""
    is_changing: bool
    """Whether a rebalance or a deploy is under way."""
    workers: int
    """How many workers should answer."""

    @property
    def is_settled(self) -> bool:
        return self.generation is not None and not self.is_changing

    @property
    def waiting(self) -> int:
        return sum([progress.waiting for progress in self.progress.values()])

    @property
    def is_last(self) -> bool:
        """Whether every letter has had its turn, and a checkpoint has all that were replayed."""
        is_saved = all(progress.is_saved for progress in self.progress.values())
        return self.is_settled and is_saved and not self.waiting and len(self.progress) >= self.workers


class ReplayTally:
    """The progress of one replay, which began in `generation` with the letters that were `kept` and `overflowed`.

    A rebalance or a deploy may change the workers at any time. Their successors begin with what is left.
    """

    def __init__(self, kept: Counter[str], overflowed: int, generation: Generation) -> None:
        self._kept = kept
        self._overflowed = overflowed
        self._first_generation = generation
        self._saved: dict[tuple[Generation, str], int] = {}  # replayed for good, also by workers that have ended
        self._waiting: int | None = None

    def add(self, latest: ReplayRound) -> bool:
        """Record a round. Returns whether the replay has advanced, or has a reason not to."""
        if latest.generation is not None:
            for worker, progress in latest.progress.items():
                if progress.is_saved:
                    self._saved[latest.generation, worker] = progress.done.replayed
        has_advanced = self._waiting is None or latest.waiting < self._waiting
        self._waiting = latest.waiting
        return has_advanced or not latest.is_settled

    def sum_up(self, last: ReplayRound, before: Statistics, after: Statistics) -> Replayed:
        """Return the result of the replay, once its `last` round has been added."""
        results = [progress.done for progress in last.progress.values()]
        reasons = tuple(dict.fromkeys([reason for result in results for reason in result.reasons]))
        left = sum([result.left for result in results])
        late = sum([result.late for result in results])
        replayed = max(0, sum(self._saved.values()))
        if last.generation != self._first_generation:
            # Workers that have ended could not say what their last checkpoint saved.
            replayed = max(replayed, self._kept.total() - left)
        if self._overflowed:
            left += self._overflowed
            reasons += (f"{self._overflowed:,} are in overflow files, which can be exported but not replayed",)
        return Replayed(replayed, left, reasons, late, advise_on_windows(before, after, self._kept, late))


def advise_on_windows(before: Statistics, after: Statistics, components: Iterable[str], late: int) -> str:
    """Return the advice after a replay to these components, which left `late` rows. It is '' if none can be late."""
    targets = [before.components[name] for name in components if name in before.components]
    is_late_below = any(set(target.replays_late_for) - {target.component} for target in targets)
    repair = after.window_repair or before.window_repair
    return repair.advice if repair and (late or is_late_below) else ""


def keyed_sinks_below(plan: Plan, components: Iterable[str]) -> list[str]:
    """The keyed sinks that old rows of these components reach. A bolt with state makes new results of them."""
    reached = [name for name in components if name in plan.components]
    for name in reached:
        if not plan.components[name].states:
            for other, known in plan.components.items():
                streams = {source.stream for source in known.inputs if source.component == name}
                if streams - {DEAD_LETTERS, LATE} and other not in reached:
                    reached.append(other)
    return sorted(name for name in reached if plan.components[name].replaces_rows)
