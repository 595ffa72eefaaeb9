"""The name of a sink's batch."""

from __future__ import annotations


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
