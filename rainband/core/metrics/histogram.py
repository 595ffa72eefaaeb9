"""Histograms of durations, sizes and other positive numbers, small enough for a heartbeat.

Bucket `i` holds the values from GROWTH ** i up to GROWTH ** (i + 1), so a quantile is at most 2 % off at any scale.
Histograms of several tasks or times are added and subtracted bucket by bucket.

>>> latencies = Histogram()
>>> for milliseconds in range(1, 101):
...     latencies.add(milliseconds / 1000, 1)
>>> round(quantile(latencies.counts(), 0.5), 3)
0.05
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Final

from mypy_extensions import i64

GROWTH: Final = 1.04
LOWEST: Final = -529  # about 1e-9 and everything below, including 0
HIGHEST: Final = 1056  # about 1e18 and everything above
SCALE: Final = 1.0 / math.log(GROWTH)
OFFSET: Final = 1000  # makes the position positive, so that int() rounds it down
SMALLEST: Final = 1e-9
LARGEST: Final = 1e18
SLOW_S: Final = 0.00005


def bucket_of(value: float) -> int:
    """The number of the bucket that holds `value`."""
    if value <= SMALLEST:
        return LOWEST
    if value >= LARGEST:
        return HIGHEST
    return int(math.log(value) * SCALE + OFFSET) - OFFSET


def value_of(bucket: int) -> float:
    """The value that represents the bucket. It is within 2 % of all values in it."""
    if bucket <= LOWEST:
        return 0.0
    return float(GROWTH**bucket * 2 * GROWTH / (1 + GROWTH))


class Histogram:
    """Counts values by bucket.

    Tuples of one batch often have the same latency. Such a run costs a comparison and an addition per value, and the
    bucket is looked up only once, at its end.
    """

    def __init__(self) -> None:
        self.buckets: dict[int, int] = {}
        self.last = 0.0
        self.run: i64 = 0

    def add(self, value: float, count: i64) -> None:
        """Add the same value `count` times."""
        if value != self.last:
            self.flush()
            self.last = value
        self.run += count

    def flush(self) -> None:
        """Move the current run of equal values into its bucket."""
        if self.run > 0:
            bucket = bucket_of(self.last)
            self.buckets[bucket] = self.buckets.get(bucket, 0) + int(self.run)
            self.run = 0

    def counts(self) -> dict[int, int]:
        """How many values each bucket holds."""
        self.flush()
        return dict(self.buckets)


class CallTimes(Histogram):
    """Durations of calls. Fast calls are timed in groups, because reading the clock costs as much as such a call.

    Calls that take longer than SLOW_S should be timed one by one, and are then exact. The fast calls of a turn count
    with their average.
    """

    def __init__(self) -> None:
        Histogram.__init__(self)
        self.quick: i64 = 0
        self.quick_s = 0.0

    def took(self, calls: i64, seconds: float) -> bool:
        """Add `calls` that took `seconds` together. Returns whether to time the next ones one by one."""
        if seconds <= SLOW_S * int(calls):
            self.quick += calls
            self.quick_s += seconds
            return False
        if self.quick > 0 and calls > 1:  # after fast calls, it is more likely that one was slow than that all were
            usual_s = self.quick_s / int(self.quick)
            self.add(usual_s, calls - 1)
            self.add(seconds - usual_s * int(calls - 1), 1)
        elif calls > 0:
            self.add(seconds / int(calls), calls)
        return True

    def end_turn(self) -> None:
        """Count the fast calls since the last turn."""
        if self.quick > 0:
            self.add(self.quick_s / int(self.quick), self.quick)
            self.quick = 0
            self.quick_s = 0.0


def added(histograms: Iterable[Mapping[int, int]]) -> dict[int, int]:
    """The sum of several histograms."""
    sums: dict[int, int] = {}
    for buckets in histograms:
        for bucket, count in buckets.items():
            sums[bucket] = sums.get(bucket, 0) + count
    return sums


def since(now: Mapping[int, int], earlier: Mapping[int, int]) -> dict[int, int]:
    """What has been added to a histogram since `earlier`."""
    return {bucket: more for bucket, count in now.items() if (more := count - earlier.get(bucket, 0)) > 0}


def quantile(buckets: Mapping[int, int], share: float) -> float:
    """The value that `share` (0 to 1) of all values do not exceed, or 0 if there are no values."""
    rank = share * sum(buckets.values())
    seen = 0
    for bucket in sorted(buckets):
        seen += buckets[bucket]
        if seen >= rank:
            return value_of(bucket)
    return 0.0
