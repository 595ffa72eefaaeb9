"""Detects whether a bolt fails every row or only a few bad ones. Only in the second case do tries count.

    a row fails repeatedly while others succeed    its tries count, and after `max_retries` it is given up
    10 different rows fail, and none succeeds      an outage: tries do not count until a row succeeds

When a database is down, every row fails. Giving them up would lose rows that can be processed a minute later. But a bad
row would fail for ever, so its tries must be limited. Pure: the caller passes counts and times.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from mypy_extensions import i64

OUTAGE_ROWS: Final = 10
OUTAGE_S_MAX: Final = 3600.0
KEYS_MAX: Final = 100_000  # that a task remembers something about
NEVER: Final = float("inf")
NO_KEY: Final = object()


class OutageTracker:
    """Watches one bolt. It is *out* when OUTAGE_ROWS different rows have failed since its last success.

    While it is out, tries do not count, for at most OUTAGE_S_MAX. Each row is counted here only once, at its first
    counted try. Otherwise ten bad rows that are retried after all others have succeeded would look like an outage. With
    `every_try_counts`, for tests, no bolt is ever out.
    """

    def __init__(self, every_try_counts: bool = False) -> None:
        self.every_try_counts = every_try_counts
        self.rows: i64 = 0
        self.out_since = NEVER

    def succeeded(self) -> None:
        """Record a success, which ends an outage."""
        self.rows = 0
        self.out_since = NEVER

    def failed(self, new_rows: int, now: float) -> bool:
        """Record a failed try, and return whether it counts. No earlier try of `new_rows` of its rows has counted."""
        self.rows += new_rows
        if self.rows < OUTAGE_ROWS or self.every_try_counts:
            self.out_since = NEVER
        elif self.out_since == NEVER:
            self.out_since = now
        return not self.out_since <= now < self.out_since + OUTAGE_S_MAX


class BoltElsewhere:
    """What a spout's worker knows about a bolt that failed a row, including the bolt's number of successes then."""

    def __init__(self, every_try_counts: bool) -> None:
        self.tracker = OutageTracker(every_try_counts)
        self.successes = -1
        self.suspects = 0  # these two count rows behind a batch step, since the bolt's last success
        self.failed_among_few = 0


class Outages:
    """The bolts that failed rows of this worker's spouts, by their first task in the worker where the row failed.

    Calls `on_outage(task, error text)` for each bolt that starts to fail every row.
    """

    def __init__(self, on_outage: Callable[[int, str], None], every_try_counts: bool = False) -> None:
        self.on_outage = on_outage
        self.every_try_counts = every_try_counts
        self.bolts: dict[int, BoltElsewhere] = {}

    def is_out(self, task: int, now: float) -> bool:
        out_since = self.bolts[task].tracker.out_since
        return out_since <= now < out_since + OUTAGE_S_MAX

    def observe(self, task: int, successes: int) -> BoltElsewhere:
        """Return the failures since the last success of a bolt that has now processed `successes` tuples.

        If the number has changed, the bolt has succeeded in the meantime. It may also be lower than before, because a
        restarted bolt counts from zero.
        """
        bolt = self.bolts.get(task)
        if bolt is None:
            bolt = self.bolts[task] = BoltElsewhere(self.every_try_counts)
        if successes != bolt.successes:
            bolt.successes = successes
            bolt.suspects = bolt.failed_among_few = 0
            bolt.tracker.succeeded()
        return bolt

    def failed(self, task: int, successes: int, error: str, first: bool, now: float) -> bool:
        """Record a failed try at a bolt that had processed `successes` tuples by then. Returns whether it counts."""
        tracker = self.observe(task, successes).tracker
        was_out = tracker.out_since != NEVER
        counts = tracker.failed(int(first), now)
        if not was_out and tracker.out_since != NEVER:
            self.on_outage(task, error)
        return counts
