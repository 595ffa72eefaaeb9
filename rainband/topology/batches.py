"""The name of a sink's batch."""

from __future__ import annotations

GENERATION_SPAN = 10**12
"""How many numbers each generation has for the batches of an at-least-once sink. Those of checkpoints stay below."""


class Batch(str):
    """The name of a batch, such as `shop-1-store-4-17`. A repeated write of a batch has the same name."""

    previous = ""
    """The name of the last batch that this task has written, also before a restart or a deploy, if that is known."""

    @property
    def writer(self) -> str:
        """The task that has made the batch. Each submission of a topology has its own writers."""
        return self.rpartition("-")[0]

    @property
    def number(self) -> int:
        """It grows with each batch of a writer, with gaps. So the last number says which batches were written."""
        return int(self.rpartition("-")[2])

    @property
    def is_at_least_once(self) -> bool:
        """Whether it was made in that delivery mode. Then its rows may come again in a later batch after a crash."""
        return self.number >= GENERATION_SPAN

    @property
    def _first_of_generation(self) -> int:
        """At least once: a number above those of all earlier generations, and below those of this one."""
        return self.number - self.number % GENERATION_SPAN
