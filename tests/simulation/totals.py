"""What a campaign adds up to."""

from __future__ import annotations

from dataclasses import dataclass, field

from simulation.shrink import law_of
from simulation.world import Outcome


@dataclass
class Totals:
    """What a campaign added up to. `twice` are seeds that were run a second time for their hash."""

    seeds: int = 0
    bad: list[tuple[int, str]] = field(default_factory=list)
    roots: int = 0
    executions: int = 0
    replays: int = 0
    twice: int = 0
    virtual_s: float = 0.0
    cpu_s: float = 0.0
    checkpoints: int = 0
    restores: int = 0

    def add(self, outcome: Outcome) -> None:
        self.seeds += 1
        if outcome.violation:
            self.bad.append((outcome.options.seed, law_of(outcome.violation)))
        self.roots += outcome.roots
        self.executions += outcome.executions
        self.replays += outcome.replays
        self.virtual_s += outcome.virtual_s
        self.cpu_s += outcome.real_s
        self.checkpoints += outcome.checkpoints
        self.restores += outcome.restores

    def __str__(self) -> str:
        return (
            f"{self.seeds} seeds, {len(self.bad)} bad, {self.roots} roots, {self.executions} executions, "
            f"{self.replays} replays, {self.checkpoints} checkpoints, {self.restores} restores, "
            f"{self.twice} run twice, {self.virtual_s:.0f} virtual s in {self.cpu_s:.0f} CPU s "
            f"({self.virtual_s / max(self.cpu_s, 1e-9):.0f} x real time)"
        )

    def named(self) -> str:
        """The bad ones, each with the law it broke."""
        return ", ".join(f"{seed} {law}" for seed, law in sorted(self.bad))
