"""A plugin that lists the costliest files, and the quick tests that take too much CPU. It never fails a test."""

import os
import time
from collections import Counter
from contextlib import suppress

import psutil
import pytest

from kit.always import CORE_CPU_S, is_core

QUICK_CPU_S = 0.25
TESTS_SHOWN = 10
FILES_SHOWN = 20
# Listing the running processes takes milliseconds, which is longer than most unit tests.
LISTING_INTERVAL_S = 0.5
IN_PROCESS = ("tests/unit/", "tests/examples/")


def cpu_s():
    """Of this process, and of the child processes that have ended."""
    return sum(os.times()[:4])


def descendants_cpu_s():
    """Of the servers and clusters that are still running."""
    total_s = 0.0
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            total_s += sum(process.cpu_times()[:4])
    return total_s


class Meter:
    def __init__(self):
        self.listed_at = self.descendants_s = self.ended_s = self.total_s = 0.0

    def lap_s(self, starts_servers=True):
        """The CPU time of this process and all its descendants since the last call."""
        ended_s = sum(os.times()[2:4])
        if ended_s != self.ended_s or (starts_servers and time.monotonic() > self.listed_at + LISTING_INTERVAL_S):
            self.listed_at, self.descendants_s, self.ended_s = time.monotonic(), descendants_cpu_s(), ended_s
        before_s, self.total_s = self.total_s, cpu_s() + self.descendants_s
        return max(0.0, self.total_s - before_s)  # an orphan takes its time with it


METER = Meter()


def pytest_collection_finish():
    METER.lap_s()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    before = cpu_s()
    try:
        return (yield)
    finally:
        is_quick = item.nodeid.startswith(IN_PROCESS) and not item.get_closest_marker("slow")
        if is_quick:
            item.user_properties.append(("cpu_s", cpu_s() - before))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item):
    try:
        return (yield)
    finally:
        lap_s = METER.lap_s(starts_servers=not item.nodeid.startswith(IN_PROCESS))
        item.user_properties += [("cpu_with_fixtures_s", lap_s), ("core_cpu_s", lap_s if is_core(item) else 0.0)]


def list_costly_files(terminal):
    costs, core_s = Counter(), 0.0
    for reports in terminal.stats.values():
        for report in reports:
            if getattr(report, "when", "") == "teardown":
                costs[report.fspath] += dict(report.user_properties).get("cpu_with_fixtures_s", 0.0)
                core_s += dict(report.user_properties).get("core_cpu_s", 0.0)
    terminal.section(f"the costliest files, of {costs.total():.0f} s of CPU")
    for path, seconds in costs.most_common(FILES_SHOWN):
        terminal.line(f"{seconds:6.1f} s  {path}")
    if core_s:
        terminal.line(f"the core took {core_s:.0f} s here; keep it near {CORE_CPU_S} s over all stages")


def list_unmarked_slow_tests(terminal):
    reports = terminal.stats.get("passed", [])
    costs = [(dict(report.user_properties).get("cpu_s", 0.0), report.nodeid) for report in reports]
    costly = sorted((cost for cost in costs if cost[0] > QUICK_CPU_S), reverse=True)
    if costly:
        terminal.section(f"{len(costly)} tests took over {QUICK_CPU_S} s of CPU; consider @pytest.mark.slow")
        for seconds, test in costly[:TESTS_SHOWN]:
            terminal.line(f"{seconds:5.2f} s  {test}")


def pytest_terminal_summary(terminalreporter):
    if os.environ.get("CI"):
        list_costly_files(terminalreporter)
    if terminalreporter.config.option.markexpr == "not slow":
        list_unmarked_slow_tests(terminalreporter)
