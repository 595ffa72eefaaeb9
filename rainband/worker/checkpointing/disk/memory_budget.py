"""Keeps the cached rows of a worker within their share of memory.

Changed rows can be evicted only after a checkpoint. So many of them bring the next one forward, and too many hold the
bolts back. That is also what pauses a topology while its disk is full.

The largest key of each table does not count. It has to be in memory for each of its calls anyway, and if it held the
bolts back, each call would need a checkpoint.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from rainband.state.disk.cached_rows import CachedRows
from rainband.worker.bolts.stateful.processor import TransactionProcessor

URGENT_SHARE = 0.3
UNSTORED_SHARE = 0.7
EVICTED_SHARE = 0.01
LARGE_SHARE = 1 / 16  # a smaller row always counts
LATELY_S = 30.0


class HeldTime:
    """How long the bolts were held back in the last LATELY_S."""

    def __init__(self) -> None:
        self.spans: deque[tuple[float, float]] = deque()  # the start and the end of each hold that has ended
        self.spans_s = 0.0
        self.held_since: float | None = None

    def note(self, holds: bool, now: float) -> None:
        if holds and self.held_since is None:
            self.held_since = now
        elif not holds and self.held_since is not None:
            self.spans.append((self.held_since, now))
            self.spans_s += now - self.held_since
            self.held_since = None

    def share(self, now: float) -> float:
        since = now - LATELY_S
        while self.spans and self.spans[0][1] <= since:
            start, end = self.spans.popleft()
            self.spans_s -= end - start
        held_s = self.spans_s - max(0.0, since - self.spans[0][0]) if self.spans else 0.0
        if self.held_since is not None:
            held_s += now - max(since, self.held_since)
        return held_s / LATELY_S


class MemoryBudget:
    was_full = False  # changed rows have once filled it, if the largest keys are counted

    def __init__(self, limit_bytes: float, caches: Sequence[CachedRows], bolts: Sequence[TransactionProcessor]) -> None:
        self.limit_bytes = limit_bytes
        self.caches = caches
        self.bolts = bolts
        self.holds_back = False

    @property
    def wants_checkpoint(self) -> bool:
        return sum([rows.bytes_of(len(rows.changed)) for rows in self.caches]) > URGENT_SHARE * self.limit_bytes

    def enforce(self) -> None:
        """Call it between calls of user code."""
        caches = [rows for rows in self.caches if rows.by_key]
        for rows in caches:
            rows.measure(LARGE_SHARE * self.limit_bytes)
        used = sum([rows.bytes_of(len(rows.by_key)) for rows in caches])
        unstored = sum([rows.bytes_of(rows.unstored) for rows in caches])
        if used > max(self.limit_bytes, unstored):
            share = (used - (1 - EVICTED_SHARE) * self.limit_bytes) / (used - unstored)
            for rows in caches:
                rows.evict(1 + int(share * (len(rows.by_key) - rows.unstored)))
        large = sum([size for rows in caches for row, size in rows.large_rows.items() if row.mark > rows.stored_mark])
        self.was_full |= unstored + large > UNSTORED_SHARE * self.limit_bytes
        self.hold_back(unstored > UNSTORED_SHARE * self.limit_bytes)

    def hold_back(self, holds: bool) -> None:
        if holds != self.holds_back:
            self.holds_back = holds
            for bolt in self.bolts:
                bolt.task.gate.holds += 1 if holds else -1
                bolt.task.gate.blocked += 1 if holds else -1
                if bolt.task.gate.blocked == 0:
                    bolt.task.run_queue.resume(bolt.task.gate)
