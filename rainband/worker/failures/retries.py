"""Decides when failed work is retried, and which work has to wait for it. Pure: the caller passes `now`.

    tuple 1 of ann fails at 0 s      next try at 0.01 s, then 0.04 s after that, then 0.16 s ...
    tuple 2 of ann                   waits behind tuple 1, so that ann's tuples stay in order
    tuple 1 of ben                   runs at once
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from mypy_extensions import i64

from rainband.worker.failures.outage import NEVER, OutageTracker

RETRY_S: Final = 0.01
RETRY_FACTOR: Final = 4.0
RETRY_S_MAX: Final = 10.0
NO_KEY: Final = object()
EXECUTE: Final = "execute"


def retry_delay_s(failures: int) -> float:
    """How long to wait after that many failed tries."""
    # The exponent is limited too: after hundreds of failures, the power would overflow.
    return min(RETRY_S_MAX, RETRY_S * RETRY_FACTOR ** min(failures - 1, 10))


class FailedWork:
    """One piece of work, a tuple or a timer. `failures` counts its failed tries, `counted` those that count against it.
    """

    def __init__(self, work: object, key: object) -> None:
        self.work = work
        self.key = key
        self.counted: i64 = 0
        self.failures: i64 = 0
        self.is_held = False
        self.refusals: Any = None  # if a service has asked it to wait


class RetryQueue:
    """The failed work of one task. The first retry comes after 10 ms, and each further delay is four times as long.

    Later work of the same key waits in `behind`. Tries do not count while their callback is out (see `outage.py`). So
    an outage only costs time, while work that always fails is given up after `max_retries` retries.
    """

    def __init__(self, max_retries: int, every_try_counts: bool = False) -> None:
        self.max_retries = max_retries
        self.every_try_counts = every_try_counts
        self.failing: dict[str, OutageTracker] = {}  # the callbacks whose last call has failed
        self.last_errors: dict[str, str] = {}
        self.heap: list[tuple[float, int, FailedWork]] = []
        self.behind: dict[object, deque[object]] = {}
        self.held: i64 = 0
        self.number = 0

    def succeeded(self, callback: str) -> None:
        """One success shows that the callback works, so its failures count again."""
        self.failing.pop(callback, None)

    def counts(self, callback: str, new_rows: int, error: str, now: float) -> bool:
        """Record a failed try, and return whether it counts. No earlier try of `new_rows` of its rows has counted."""
        tracker = self.failing.get(callback)
        if tracker is None:
            tracker = self.failing[callback] = OutageTracker(self.every_try_counts)
        self.last_errors[callback] = error
        return tracker.failed(new_rows, now)

    @property
    def outage(self) -> str:
        """Which callback is out and why, or '' if none is."""
        for callback, tracker in self.failing.items():
            if tracker.out_since != NEVER:
                return f"every call of {callback} fails: {self.last_errors[callback]}"
        return ""

    def failed(self, entry: FailedWork, callback: str, error: str, now: float, must_count: bool = False) -> bool:
        """Schedule the next try. Returns False if there were enough tries, and the work is given up."""
        entry.failures += 1
        if must_count or self.counts(callback, int(entry.counted == 0), error, now):
            entry.counted += 1
            if entry.counted > self.max_retries:
                if entry.is_held:
                    self.ended(entry)
                return False
        self.schedule(entry, now + retry_delay_s(int(entry.failures)))
        return True

    def schedule(self, entry: FailedWork, at: float) -> None:
        self.number += 1
        heapq.heappush(self.heap, (at, self.number, entry))
        if entry.key is not NO_KEY and entry.key not in self.behind:
            # From now on, later work of this key waits here.
            self.behind[entry.key] = deque()
        if not entry.is_held:
            entry.is_held = True
            self.held += 1

    def wait(self, key: object, work: object) -> None:
        """Let `work` wait behind earlier work of its key that is being retried."""
        self.behind[key].append(work)
        self.held += 1

    def wait_first(self, key: object, works: list[object], order: Callable[[object], Any] | None) -> None:
        """Let `works` wait too, in front of everything else that waits behind `key`, or sorted among it by `order`."""
        waiting = [*works, *self.behind[key]]
        self.behind[key] = deque(waiting if order is None else sorted(waiting, key=order))
        self.held += len(works)

    def due(self, now: float) -> FailedWork | None:
        """The next work to retry now, if any."""
        if self.heap and self.heap[0][0] <= now:
            return heapq.heappop(self.heap)[2]
        return None

    def next_at(self) -> float:
        return self.heap[0][0] if self.heap else NEVER

    def ended(self, entry: FailedWork) -> None:
        """The work succeeded or was given up, so the work behind it may run."""
        self.held -= 1

    def next_behind(self, key: object) -> object:
        """The next work that waits behind `key`, or NO_KEY if there is none."""
        waiting = self.behind.get(key)
        if waiting is None:
            return NO_KEY
        if not waiting:
            del self.behind[key]
            return NO_KEY
        self.held -= 1
        return waiting.popleft()

    def all_work(self) -> list[object]:
        """All work that is retried or waits behind it. The work of each key is in its order."""
        again = [entry.work for _, _, entry in sorted(self.heap, key=lambda row: row[1])]
        return [*again, *(work for waiting in self.behind.values() for work in waiting)]

    @property
    def is_empty(self) -> bool:
        return self.held == 0
