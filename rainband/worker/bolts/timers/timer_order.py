"""Decides which tuples wait for event-time timers, in a bolt that has not set `in_order`. Pure.

    a tuple of 'pump' at 50 sets a timer for 110
    a tuple of 'valve' at 500       is executed at once
    a tuple of 'pump' at 500        waits until that timer has fired, and so do the later tuples of 'pump'

No tuple is late. One that is behind the watermark is executed at once.
"""

from __future__ import annotations

from rainband.state.backend.timers import Timers
from rainband.topology.tuples import Tuple
from rainband.worker.bolts.keys import KeySelector

FEW_TUPLES = 100  # so many are cheap to review whenever something is due


class TimerOrder:
    """The rule for a bolt behind several sources. They overtake each other, so all tuples wait for the watermark."""

    def must_wait(self, tup: Tuple) -> bool:
        """Whether a new tuple that is ahead of the watermark has to wait."""
        return True

    def has_timer_before(self, tup: Tuple) -> bool:
        """Whether a timer may have to fire before the tuple."""
        return True

    def add_waiting(self, tup: Tuple) -> None:
        """A tuple begins to wait."""

    def remove_waiting(self, tup: Tuple) -> None:
        """A tuple stops waiting."""

    def begin_review(self, waiting: int, has_due: bool) -> bool:
        """Whether to check now which of the `waiting` tuples need not wait for the watermark any more."""
        return False


class KeyTimerOrder(TimerOrder):
    """The rule for a bolt behind one source: a tuple waits for the earlier timers and tuples of its key."""

    def __init__(self, timers: Timers, keys: KeySelector) -> None:
        self.timers = timers
        self.keys = keys
        self.lookahead = timers.start_lookahead()
        self.waiting_by_key: dict[object, int] = {}
        self.added_since_review = 0

    def must_wait(self, tup: Tuple) -> bool:
        key = self.keys.key_of(tup)
        return key in self.waiting_by_key or self.key_has_timer_before(key, tup.time)

    def has_timer_before(self, tup: Tuple) -> bool:
        return self.key_has_timer_before(self.keys.key_of(tup), tup.time)

    def key_has_timer_before(self, key: object, time: float) -> bool:
        return self.timers.next_at() < time and self.lookahead.has_before(key, time)

    def add_waiting(self, tup: Tuple) -> None:
        key = self.keys.key_of(tup)
        self.waiting_by_key[key] = self.waiting_by_key.get(key, 0) + 1
        self.added_since_review += 1

    def remove_waiting(self, tup: Tuple) -> None:
        key = self.keys.key_of(tup)
        left = self.waiting_by_key.pop(key) - 1
        if left > 0:
            self.waiting_by_key[key] = left

    def begin_review(self, waiting: int, has_due: bool) -> bool:
        """Without reviews, a busy key would never catch up. A large one is paid for by as many new tuples."""
        is_cheap = has_due and waiting <= FEW_TUPLES
        if not is_cheap and self.added_since_review < waiting:
            return False
        self.added_since_review = 0
        return True
