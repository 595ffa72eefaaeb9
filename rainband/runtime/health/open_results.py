"""Describes what a scheduled run has left in the state for the next one."""

from __future__ import annotations

from rainband.core.config.options import KEEP_OPEN
from rainband.records.statistics import Statistics

CLOSE_AT_END = f"To emit these results when a run ends, set {KEEP_OPEN} to false"


def describe_open_results(statistics: Statistics) -> str:
    """Return how many windows, timers and rows wait in a drained topology, or "" if none does."""
    if not statistics.drained:
        return ""
    size_by_name = {name: counts.state for name, counts in statistics.components.items() if counts.state is not None}
    sizes = [size for name, size in size_by_name.items() if name not in statistics.labels]
    counts = {
        "window": sum(size.windows for size in sizes),
        "timer": sum(size.timers for size in sizes),
        "row": sum(size.tuples for size in sizes),
    }
    parts = [f"1 {noun}" if count == 1 else f"{count:,} {noun}s" for noun, count in counts.items() if count > 0]
    # A step of SQL keeps rows in batches, and learns their windows and pairs only when they are due.
    for name, label in statistics.labels.items():
        if name in size_by_name and size_by_name[name].timers > 0:
            parts.append(f"the last rows in `{label}`")
    if not parts:
        return ""
    return f"Waiting in the state for the next run: {', '.join(parts)}. {CLOSE_AT_END}."
