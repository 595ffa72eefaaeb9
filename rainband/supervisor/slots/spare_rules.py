"""Decides which spares a host needs, whether they fit, and when one is given up. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from rainband.core.config.resources import GPU, MEMORY
from rainband.records.placement import Assignment, Slot
from rainband.topology.plan import Plan

MB = 1 << 20
RESERVE_BYTES = 128 * MB  # stays free for the workers
SILENT_S = 10.0  # a spare that waits shows a pulse every second
RETRY_FIRST_S = 2.0
RETRY_MAX_S = 600.0


@dataclass(frozen=True)
class SpareNeed:
    """The requirements for the process of the worker on `port`."""

    port: int
    threads: str  # libraries read this variable on import
    limit_mb: float | None
    has_gpu: bool
    components: frozenset[str]

    def suits(self, other: SpareNeed) -> bool:
        """Whether a spare for this need can be the other's worker, which imports any components that it lacks."""
        return (self.threads, self.limit_mb, self.has_gpu) == (other.threads, other.limit_mb, other.has_gpu)


def describe_need(plan: Plan, assignment: Assignment, slot: Slot, threads: str, least_mb: int | None) -> SpareNeed:
    """Return the need of one slot. `least_mb` is the supervisor's memory limit for workers."""
    executors = [placement.executor for placement in assignment.on(slot)]
    reserved = plan.resources_of(executors)
    names = {executor.component for executor in executors}
    return SpareNeed(
        port=slot.port,
        threads=threads,
        limit_mb=None if least_mb is None else max(least_mb, reserved.get(MEMORY, 0.0)),
        has_gpu=bool(reserved.get(GPU)),
        components=frozenset([name for name in names if plan.components[name].digest]),
    )


def merge_needs(needs: Iterable[SpareNeed]) -> list[SpareNeed]:
    """Return the fewest spares of which one can replace any of these workers after a crash."""
    merged: dict[SpareNeed, frozenset[str]] = {}
    for need in needs:
        first = next(filter(need.suits, merged), need)
        merged[first] = need.components.union(merged.get(first, ()))
    return [replace(need, components=components) for need, components in merged.items()]


def find_obstacle(need: SpareNeed, expected_bytes: int, left_bytes: int | None) -> str:
    """Return why a spare must not start, or ''."""
    if need.has_gpu:
        return "a reserved GPU has no room for a second process"
    if left_bytes is not None and expected_bytes > left_bytes - RESERVE_BYTES:
        free_mb = max(0, left_bytes - RESERVE_BYTES) / MB
        return f"it needs about {expected_bytes / MB:,.0f} MB of memory, but the host can spare only {free_mb:,.0f} MB"
    return ""


def retry_delay_s(failures: int) -> float:
    """Return how long to wait before the next spare for crashes. Each try costs the host an import."""
    return min(RETRY_MAX_S, RETRY_FIRST_S * 4.0 ** min(failures - 1, 10))


@dataclass
class SpareHealth:
    """Judges one spare, which has `timeout_s` to load its code."""

    timeout_s: float
    changed_at: float
    pulse: int = 0  # 0 while it loads, and then a number that keeps changing

    def check(self, pulse: int, is_stopped: bool, left_bytes: int | None, now: float) -> str:
        """Return why it must end, or ''."""
        if pulse and pulse != self.pulse:
            self.pulse = pulse
            self.changed_at = now
        if not self.pulse and now >= self.changed_at + self.timeout_s:
            return f"its imports took more than {self.timeout_s:g} s (supervisor.worker.start.timeout.secs)"
        if is_stopped or (self.pulse and now >= self.changed_at + SILENT_S):
            return "it stopped responding"
        if left_bytes is not None and left_bytes < RESERVE_BYTES:
            return f"the host had only {left_bytes / MB:,.0f} MB of memory left"
        return ""
