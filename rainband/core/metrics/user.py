"""Metrics that user code keeps: `context.counter("orders")`, `context.gauge("lag")`, `context.histogram("price")`.

Each heartbeat contains their current values. There are no locks, because each metric belongs to one task, and the
callbacks of a task never run at the same time.
"""

from __future__ import annotations

import math
import sys
from numbers import Integral
from typing import Final, SupportsFloat, TypeVar, Union

from rainband.core.metrics.histogram import Histogram
from rainband.errors import UsageError

METRICS_MAX: Final = 100
CHARACTERS_MAX: Final = 100
WHOLE_MAX: Final = 1 << 53  # larger counts are reported as floats, so that their sums still fit into 64 bits


class Counter:
    """A metric that only increases, returned by `TopologyContext.counter`. Its total survives restarts."""

    def __init__(self) -> None:
        self.value: float = 0

    def inc(self, by: SupportsFloat = 1) -> None:
        """Add `by`, which may also be a Decimal or a NumPy number. Raises UsageError if it is negative."""
        amount = by if type(by) is int or type(by) is float else to_plain_number(by)
        if not amount >= 0:
            fix = "Use a gauge for values that go down" if amount < 0 else "Pass a number"
            raise UsageError(f"a counter cannot be incremented by {by!r:.60}", fix)
        self.value += amount


class Gauge:
    """A metric that can go up and down, returned by `TopologyContext.gauge`. Each task reports its last value."""

    def __init__(self) -> None:
        self.value = 0.0
        self.is_set = False

    def set(self, value: float) -> None:
        """Set the gauge to `value`."""
        self.value, self.is_set = float(value), True


class Observations:
    """A histogram, returned by `TopologyContext.histogram`. Its quantiles cover all tasks, and are accurate to 2%."""

    def __init__(self) -> None:
        self.values = Histogram()

    def observe(self, value: float) -> None:
        """Record `value`. Raises UsageError if it is negative."""
        if not value >= 0:
            raise UsageError(f"a histogram cannot record {value!r:.60}", "Values must be 0 or greater")
        self.values.add(float(value), 1)


Metric = Union[Counter, Gauge, Observations]
M = TypeVar("M", bound=Metric)


class UserMetrics:
    """The metrics of one task, by name. `outage` is the reason why it cannot work at the moment, or ''."""

    def __init__(self) -> None:
        self.outage = ""
        self.outage_kind = ""
        self.degraded = ""  # why it works worse than it should
        self.progress = 0  # calls of `report_progress`
        self.more_executed = 0  # rows, beyond one for each tuple
        self.more_emitted = 0
        self.has_tables = False
        self.metrics: dict[str, Metric] = {}

    def counter(self, name: str) -> Counter:
        found = self.metrics.get(name)
        return found if isinstance(found, Counter) else self.keep(name, Counter())

    def gauge(self, name: str) -> Gauge:
        found = self.metrics.get(name)
        return found if isinstance(found, Gauge) else self.keep(name, Gauge())

    def histogram(self, name: str) -> Observations:
        found = self.metrics.get(name)
        return found if isinstance(found, Observations) else self.keep(name, Observations())

    def keep(self, name: object, metric: M) -> M:
        """Keep and return a new metric. Raises UsageError for an invalid or taken name, or if there are too many."""
        if not isinstance(name, str) or not 0 < len(name) <= CHARACTERS_MAX or not name.isprintable():
            raise UsageError(f"{name!r:.120} is not a valid metric name", f"Use up to {CHARACTERS_MAX} characters")
        if name in self.metrics:
            raise taken(name, self.metrics[name])
        if len(self.metrics) >= METRICS_MAX:
            fix = "Use few names, and put variable data in a tuple field"
            raise UsageError(f"a task may have {METRICS_MAX} metrics, and '{name}' is one too many", fix)
        self.metrics[str.__str__(name)] = metric  # a subclass, such as NumPy's, cannot be serialized
        return metric

    def restart_counts(self) -> None:
        """Count from zero, in the same objects. Gauges and an outage describe the present, so they stay."""
        self.more_executed = self.more_emitted = 0
        for metric in self.metrics.values():
            if isinstance(metric, Counter):
                metric.value = 0
            elif isinstance(metric, Observations):
                metric.values = Histogram()

    def counters(self) -> dict[str, float]:
        return self._read_values(Counter)

    def gauges(self) -> dict[str, float]:
        return self._read_values(Gauge)

    def _read_values(self, kind: type[Counter | Gauge]) -> dict[str, float]:
        """Return values that a heartbeat can hold, even if user code has assigned to a metric's `value`."""
        values = {name: metric.value for name, metric in self.metrics.items() if isinstance(metric, kind)}
        return {name: to_plain_number(value) for name, value in values.items()}

    def histograms(self) -> dict[str, dict[int, int]]:
        found = {name: metric for name, metric in self.metrics.items() if isinstance(metric, Observations)}
        return {name: metric.values.counts() for name, metric in found.items()}


def to_plain_number(value: object) -> float:
    """Convert a number of any type to an int or a float that can be serialized. Anything else becomes NaN."""
    if isinstance(value, Integral):
        whole = int(value)
        if abs(whole) > sys.float_info.max:
            return math.inf if whole > 0 else -math.inf
        return whole if abs(whole) <= WHOLE_MAX else float(whole)
    try:
        return float(value) if isinstance(value, SupportsFloat) else math.nan
    except (TypeError, ValueError, OverflowError):
        return math.nan


def taken(name: str, metric: Metric) -> UsageError:
    """The error for a name that already belongs to another kind of metric."""
    kind = "counter" if isinstance(metric, Counter) else "gauge" if isinstance(metric, Gauge) else "histogram"
    return UsageError(f"'{name}' is already a {kind} of this task", "Choose another name")
