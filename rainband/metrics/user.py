"""Metrics that user code keeps: `context.counter("orders")`, `context.gauge("lag")`, `context.histogram("price")`.

Each heartbeat contains their current values. There are no locks, because each metric belongs to one task, and the
callbacks of a task never run at the same time.
"""

from __future__ import annotations

from typing import Final, Union

from rainband.errors import UsageError
from rainband.metrics.histogram import Histogram

METRICS_MAX: Final = 100
CHARACTERS_MAX: Final = 100


class Counter:
    """A metric that only increases, returned by `TopologyContext.counter`. Its total survives restarts."""

    def __init__(self) -> None:
        self.value: float = 0

    def inc(self, by: float = 1) -> None:
        """Add `by`. Raises UsageError if it is negative."""
        if not by >= 0:
            raise UsageError(f"a counter cannot be incremented by {by!r:.60}", "Use a gauge for values that go down")
        self.value += by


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
        if found is None:
            found = Counter()
            self.keep(name, found)
        if not isinstance(found, Counter):
            raise taken(name, found)
        return found

    def gauge(self, name: str) -> Gauge:
        found = self.metrics.get(name)
        if found is None:
            found = Gauge()
            self.keep(name, found)
        if not isinstance(found, Gauge):
            raise taken(name, found)
        return found

    def histogram(self, name: str) -> Observations:
        found = self.metrics.get(name)
        if found is None:
            found = Observations()
            self.keep(name, found)
        if not isinstance(found, Observations):
            raise taken(name, found)
        return found

    def keep(self, name: object, metric: Metric) -> None:
        """Keep a new metric. Raises UsageError for an invalid name, or if there are too many."""
        if not isinstance(name, str) or not 0 < len(name) <= CHARACTERS_MAX or not name.isprintable():
            raise UsageError(f"{name!r:.120} is not a valid metric name", f"Use up to {CHARACTERS_MAX} characters")
        if len(self.metrics) >= METRICS_MAX:
            fix = "Use few names, and put variable data in a tuple field"
            raise UsageError(f"a task may have {METRICS_MAX} metrics, and '{name}' is one too many", fix)
        self.metrics[name] = metric

    def restart_counts(self) -> None:
        """Count from zero, in the same objects. Gauges and an outage describe the present, so they stay."""
        self.more_executed = self.more_emitted = 0
        for metric in self.metrics.values():
            if isinstance(metric, Counter):
                metric.value = 0
            elif isinstance(metric, Observations):
                metric.values = Histogram()

    def counters(self) -> dict[str, float]:
        return {name: metric.value for name, metric in self.metrics.items() if isinstance(metric, Counter)}

    def gauges(self) -> dict[str, float]:
        return {name: metric.value for name, metric in self.metrics.items() if isinstance(metric, Gauge)}

    def histograms(self) -> dict[str, dict[int, int]]:
        found = {name: metric for name, metric in self.metrics.items() if isinstance(metric, Observations)}
        return {name: metric.values.counts() for name, metric in found.items()}


def taken(name: str, metric: Metric) -> UsageError:
    """The error for a name that already belongs to another kind of metric."""
    kind = "counter" if isinstance(metric, Counter) else "gauge" if isinstance(metric, Gauge) else "histogram"
    return UsageError(f"'{name}' is already a {kind} of this task", "Choose another name")
