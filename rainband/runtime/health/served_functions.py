"""The findings on served functions that keep failing. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rainband.records.health import Finding, see
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.runtime.health.checks import degraded
from rainband.runtime.health.trends import FAILED_MIN, Trend

SOME_FAIL = 0.05  # of the calls in which the function ran


def find_failing_functions(now: Statistics, component: ComponentStatistics, trend: Trend) -> Iterator[Finding]:
    """Yield a finding for each served function that keeps raising.

    Invalid requests are their callers' fault, so they count for nothing.
    """
    name = component.component
    for function in component.functions:
        errors = trend.served_calls[function, "error"]
        calls = errors + trend.served_calls[function, "result"]
        if errors >= max(FAILED_MIN, SOME_FAIL * calls):
            text = f"The function `{function}` of `{name}` raised in {errors:,} of {calls:,} calls in the last minute."
            yield degraded("calls_fail", text, see("errors", now.name, name), name)
