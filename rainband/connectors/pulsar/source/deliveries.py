"""Decides which messages of a Pulsar subscription are new, and when each is acked. Pure."""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Iterable
from typing import Any

Position = tuple[int, int, int]
"""The ledger, the entry and the index in the entry's batch. They rise within a partition."""
Receipt = tuple[str, Position]
"""A partition, and a position in it."""


class Partition:
    """`unacked` has the client's handle of each message, by position. Those in `processed` wait for earlier ones."""

    def __init__(self) -> None:
        self.unacked: OrderedDict[Position, Any] = OrderedDict()
        self.processed: set[Position] = set()
        self.last_position: Position = (-1, -1, -1)
        self.newest_ms = 0


class Deliveries:
    """The messages that a task has received. It outlasts connections, because their acks stay valid.

    If the subscription `is_sequential`, the broker delivers each partition in order, and goes back to its first unacked
    message after a reconnect. What the task has seen before is then only acked again, or it would follow newer messages
    of its key. For the same reason, acks are sent in order: a producer's batch returns whole unless all of it is acked,
    so whatever came after it must return too.

    `due` has the handles that should be acked now, and `skipped` counts the acked messages that have returned.
    """

    def __init__(self, is_sequential: bool) -> None:
        self.is_sequential = is_sequential
        self.partitions: defaultdict[str, Partition] = defaultdict(Partition)
        self.due: list[Any] = []
        self.skipped = 0

    def admit(self, receipt: Receipt, published_ms: int, handle: Any) -> bool:
        """Record a delivery, and return whether its message is new."""
        name, position = receipt
        partition = self.partitions[name]
        if position in partition.unacked:
            partition.unacked[position] = handle  # a batch is acked through the handles of one delivery
            return False
        # A cluster that has lost its data uses the same positions again, but for newer messages.
        if self.is_sequential and position <= partition.last_position and published_ms <= partition.newest_ms:
            self.due.append(handle)
            self.skipped += 1
            return False
        partition.unacked[position] = handle
        partition.last_position = position
        if published_ms > partition.newest_ms:
            partition.newest_ms = published_ms
        return True

    def finish(self, receipts: Iterable[Receipt]) -> None:
        """Record that these messages have been processed."""
        for name, position in receipts:
            partition = self.partitions[name]
            if position not in partition.unacked:
                continue
            if self.is_sequential:
                partition.processed.add(position)
            else:
                self.due.append(partition.unacked.pop(position))
        for partition in self.partitions.values():
            while partition.processed and (first := next(iter(partition.unacked))) in partition.processed:
                partition.processed.remove(first)
                self.due.append(partition.unacked.pop(first))

    def take_due(self) -> list[Any]:
        due, self.due = self.due, []
        return due

    def count_waiting(self) -> int:
        """Return how many acks wait for an earlier message."""
        return sum([len(partition.processed) for partition in self.partitions.values()])
