"""Decides whether the rows that a step has kept for its trailing ranges suffice for those of a new version. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from rainband.core.durations import describe_duration
from rainband.core.migrations.plans import find_listed_ranges
from rainband.topology.plan import ComponentPlan

Ranges = Mapping[str, tuple[str, float]]
"""See `Basis.ranges`."""


def find_gaps(old: ComponentPlan, new: ComponentPlan) -> Iterator[str]:
    """Describe what the new step needs, but the old one has not kept."""
    needed = new.basis.ranges if new.basis else {}
    kept = (old.basis.ranges if old.basis else {}) or find_listed_ranges(old.layout, needed)
    name = (old.is_sql and old.id.rpartition("-tail")[0]) or old.id  # the user has written only the first part
    if kept and needed:
        yield from _compare_ranges(name, kept, needed)
    elif kept and new.is_sql:
        yield f"'{name}' has kept only what its RANGE frames need"
    elif needed and "step" in old.layout:
        yield f"'{name}' has kept the rows for {old.layout['step']}, but now computes {', '.join(sorted(needed))}"


def _compare_ranges(name: str, kept: Ranges, needed: Ranges) -> Iterator[str]:
    operands = {operand for operand, _ in kept.values()}
    if missing := sorted({operand for operand, _ in needed.values()} - operands - {""}):
        yield f"'{name}' has not kept {', '.join(missing)} of earlier rows"
    kept_s = max([seconds for _, seconds in kept.values()])
    needed_s = max([seconds for _, seconds in needed.values()])
    if needed_s > kept_s:
        yield f"'{name}' has kept the rows of {describe_duration(kept_s)}, but now needs {describe_duration(needed_s)}"
