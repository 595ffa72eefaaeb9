"""The name of a sink's batch."""

from __future__ import annotations

GENERATION_SPAN = 10**12
"""How many numbers each generation has for the batches of an at-least-once sink. Those of checkpoints stay below."""


class Batch(str):
    """The name of a sink's batch, such as `shop-1-store-4-17`. It stays the same when a write is retried."""

    previous = ""
    """The name of the last batch that this task wrote, even before a restart or a deploy, or "" if it is unknown."""

    @property
    def writer(self) -> str:
        """The task that created the batch. Each submission of a topology has its own writers."""
        return self.rpartition("-")[0]

    @property
    def number(self) -> int:
        """The sequence number. It increases, with gaps, so a writer's last number identifies all it has written."""
        return int(self.rpartition("-")[2])

    @property
    def is_at_least_once(self) -> bool:
        """Whether the batch uses at-least-once delivery.

        If so, its rows may reappear in a later batch after a crash.
        """
        return self.number >= GENERATION_SPAN

    @property
    def _first_of_generation(self) -> int:
        """At least once: a number above those of all earlier generations, and below those of this one."""
        return self.number // GENERATION_SPAN * GENERATION_SPAN
