"""A plugin that lists the tests of the quick suite that take too much CPU. It never fails a test."""

import os

import pytest

QUICK_CPU_S = 0.25
SHOWN = 10


def cpu_s():
    """Of this process, and of the child processes that have ended."""
    return sum(os.times()[:4])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    before = cpu_s()
    try:
        return (yield)
    finally:
        is_quick = item.nodeid.startswith(("tests/unit/", "tests/examples/")) and not item.get_closest_marker("slow")
        if is_quick:
            item.user_properties.append(("cpu_s", cpu_s() - before))


def pytest_terminal_summary(terminalreporter):
    reports = terminalreporter.stats.get("passed", [])
    costs = [(dict(report.user_properties).get("cpu_s", 0.0), report.nodeid) for report in reports]
    costly = sorted((cost for cost in costs if cost[0] > QUICK_CPU_S), reverse=True)
    if costly and terminalreporter.config.option.markexpr == "not slow":
        terminalreporter.section(f"{len(costly)} tests took over {QUICK_CPU_S} s of CPU; consider @pytest.mark.slow")
        for seconds, test in costly[:SHOWN]:
            terminalreporter.line(f"{seconds:5.2f} s  {test}")
