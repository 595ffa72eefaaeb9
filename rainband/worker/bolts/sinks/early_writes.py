"""Decides when an at-least-once sink may write rows that no checkpoint covers yet, and numbers its batches. Pure.

A sink skips a batch whose number it has passed, and after a crash the replayed rows form other batches than before. So
each generation has a range of numbers of its own, above those of all earlier ones. That also fences a stale worker:
once its successor has written a batch, the destination skips everything that the stale worker still sends.

    generation 0: 1000000000001, 1000000000002 ... crash ... generation 1: 2000000000001 ...
"""

from __future__ import annotations

from math import inf

from rainband.topology.batches import GENERATION_SPAN

UNCONFIRMED_MAX_S = 60.0
"""A worker whose checkpoints stop completing may have been cut off from a topology that was killed or replaced."""


class EarlyWrites:
    """For one sink task in one `generation`. Its writes begin at least `gap_s` apart.

    Nothing is written early before the generation's first checkpoint is complete. By then every task is prepared, and
    the batches that a rescaling has moved to other tasks are written, so they cannot replace newer rows.
    """

    def __init__(self, generation: int, gap_s: float) -> None:
        self.gap_s = gap_s
        self.number = (generation + 1) * GENERATION_SPAN
        self.awaited: int | None = None  # the checkpoint that must be complete first
        self.complete = 0
        self.unconfirmed_since = inf
        self.next_at = -inf

    def next_number(self, now: float) -> int:
        """The number of a batch that ends now."""
        self.number += 1
        self.next_at = now + self.gap_s
        return self.number

    def is_allowed(self, now: float) -> bool:
        if self.awaited is None or self.complete < self.awaited:
            return False
        return now < self.unconfirmed_since + UNCONFIRMED_MAX_S

    def due_at(self, now: float) -> float:
        """When the next batch may end, or infinity if only a checkpoint can allow that."""
        return self.next_at if self.is_allowed(now) else inf

    def needs_checkpoint(self, last_snapshot: int) -> bool:
        """Whether it waits for a checkpoint that has not begun, and so should not wait for the interval as well."""
        return self.awaited is not None and self.awaited > last_snapshot

    def wait_for(self, checkpoint: int) -> None:
        self.awaited = checkpoint

    def snapshot_taken(self, checkpoint: int, now: float) -> None:
        if self.awaited is None:
            self.awaited = checkpoint
        self.unconfirmed_since = min(self.unconfirmed_since, now)

    def confirm(self, checkpoint: int) -> None:
        self.complete = max(self.complete, checkpoint)
        self.unconfirmed_since = inf
