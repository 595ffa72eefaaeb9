"""The tuples and timers that wait for an earlier async call of their key. Pure."""

from __future__ import annotations

from collections import deque
from math import inf

from rainband.topology.tuples import Tuple
from rainband.worker.flow.bulk import DEPTH, size_of

WAITING_MAX = 4096
WAITING_MIN = 32
WAITING_BYTES = 32 << 20


class KeyQueues:
    """A queue for each busy key. A key is busy while it has an open call, or is `ready` for its next one.

    `size` is the length of all queues. At `size_max` the task takes no more input, which causes back-pressure.
    """

    def __init__(self) -> None:
        self.by_key: dict[object, deque[object]] = {}
        self.ready: deque[object] = deque()
        self.started_at: dict[object, float] = {}  # of the open call of each key, oldest first
        self.size = 0
        self.size_max = WAITING_MAX

    def append(self, key: object, work: object) -> None:
        if self.size % WAITING_MIN == 0 and isinstance(work, Tuple):
            row_bytes = int(size_of(work._values, DEPTH))
            self.size_max = max(WAITING_MIN, min(WAITING_MAX, WAITING_BYTES // (row_bytes + 1)))
        self.by_key[key].append(work)
        self.size += 1

    def take_ready(self) -> tuple[object, object]:
        """The key that has been ready for longest, and its next work."""
        key = self.ready.popleft()
        self.size -= 1
        return key, self.by_key[key].popleft()

    def advance(self, key: object) -> None:
        """The key's work has ended, so it is ready for the next, or no longer busy."""
        if self.by_key[key]:
            self.ready.append(key)
        else:
            del self.by_key[key]

    def remove(self, key: object) -> deque[object]:
        """Take all waiting work of a key whose call has just ended."""
        works = self.by_key.pop(key, deque())
        self.size -= len(works)
        return works

    def works(self) -> list[object]:
        return [work for queue in self.by_key.values() for work in queue]

    def tuples(self) -> list[Tuple]:
        return [work for work in self.works() if isinstance(work, Tuple)]

    def stalled_since(self) -> float:
        """When the oldest call started that has work waiting behind it, or infinity."""
        return next((at for key, at in self.started_at.items() if self.by_key.get(key)), inf) if self.size else inf

    def largest_key(self) -> object:
        return max(self.by_key, key=lambda key: len(self.by_key[key]))
