"""Decides whether a worker uses more memory than it may, together with its child processes."""

from __future__ import annotations

import contextlib
import os
from collections import deque
from pathlib import Path

import psutil

from rainband.core.config.resources import MEMORY
from rainband.errors import RainbandError
from rainband.records.placement import Assignment, Slot
from rainband.runtime.health.memory import MB, WARNING_SHARE
from rainband.runtime.host.directories import read_plan

GROWTH_S = 3600.0
NEW_PEAK_MB = 0.1
NOISE_SHARE = 0.02


class MemoryGrowth:
    """Tracks whether the memory of the process `pid` has grown in the last hour.

    A new peak shows even slow growth. Below an earlier peak, only a clear rise counts, because memory fluctuates.
    """

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._peak_mb = self._peak_at = 0.0
        self._minutes: deque[tuple[float, float]] = deque(maxlen=int(GROWTH_S / 60))  # the start and peak of each

    def observe(self, used_mb: float, now: float) -> bool:
        """Add a measurement, and return whether the memory has grown."""
        if used_mb > self._peak_mb + NEW_PEAK_MB:
            self._peak_mb = used_mb
            self._peak_at = now
        if not self._minutes or now >= self._minutes[-1][0] + 60:
            self._minutes.append((now, used_mb))
        elif used_mb > self._minutes[-1][1]:
            self._minutes[-1] = self._minutes[-1][0], used_mb
        lowest_mb = min(peak_mb for start, peak_mb in self._minutes if start > now - GROWTH_S)
        return now < self._peak_at + GROWTH_S or used_mb > (1 + NOISE_SHARE) * lowest_mb


class MemoryLimit:
    """The limit of one slot: `least_mb`, or what the executors there have reserved, if that is more."""

    def __init__(self, least_mb: int, slot: Slot) -> None:
        self._least_mb = least_mb
        self._slot = slot
        self._reserved: tuple[Assignment | None, float] = None, 0.0
        self._growth = MemoryGrowth(0)
        self.warning = ""  # set by `check` while the worker grows towards the limit
        self.used_bytes = 0  # at the last `check`

    def check(self, pid: int, home: Path, assignment: Assignment, now: float = 0.0) -> str:
        """Why the worker must be restarted, or ''."""
        self.warning = ""
        if self._reserved[0] is not assignment:
            try:
                plan = read_plan(home)
            except RainbandError:
                plan = None
            if plan is None:
                return ""  # it may have reserved more
            executors = [placement.executor for placement in assignment.on(self._slot)]
            self._reserved = assignment, plan.resources_of(executors).get(MEMORY, 0.0)
        limit_mb = max(self._least_mb, self._reserved[1])
        used_mb = measure_mb(pid, exact_from_mb=WARNING_SHARE * limit_mb)
        self.used_bytes = int(used_mb * MB)
        if self._growth.pid != pid:
            self._growth = MemoryGrowth(pid)
        if self._growth.observe(used_mb, now) and WARNING_SHARE * limit_mb <= used_mb <= limit_mb:
            self.warning = f"its memory has grown to {used_mb:,.0f} MB, and its limit is {limit_mb:,.0f} MB"
        return _describe_excess(used_mb, limit_mb)


def measure_mb(pid: int, exact_from_mb: float) -> float:
    """Return the memory of a process and its children. A result below `exact_from_mb` may be too high."""
    processes = in_session(pid)
    used_mb = sum(map(own_bytes, processes)) / MB
    if used_mb >= exact_from_mb and len(processes) > 1:
        # Forked processes share pages, which were counted for each. The exact number takes longer to find.
        used_mb = min(used_mb, sum(map(proportional_bytes, processes)) / MB)
    return used_mb


def describe_excess(pid: int, limit_mb: float) -> str:
    """Say how far a process and its children exceed the limit, or return ''."""
    return _describe_excess(measure_mb(pid, limit_mb), limit_mb)


def _describe_excess(used_mb: float, limit_mb: float) -> str:
    if used_mb <= limit_mb:
        return ""
    return f"it used {used_mb:,.0f} MB of memory, more than its limit of {limit_mb:,.0f} MB"


def in_session(leader: int) -> list[int]:
    """A worker and all processes that it has started."""
    found = [leader]
    with contextlib.suppress(OSError):
        for pid in psutil.pids():
            with contextlib.suppress(OSError):
                if pid != leader and os.getsid(pid) == leader:
                    found.append(pid)
    return found


def own_bytes(pid: int) -> int:
    """Resident memory without mapped files, whose pages the kernel can drop. 0 if the process has ended."""
    try:
        memory = psutil.Process(pid).memory_info()
    except OSError, psutil.Error:
        return 0
    return int(memory.rss - getattr(memory, "shared", 0))


def proportional_bytes(pid: int) -> int:
    """Resident memory, in which each page is divided among the processes that share it. Only Linux knows that."""
    try:
        return int(psutil.Process(pid).memory_full_info().pss)
    except OSError, psutil.Error, AttributeError:
        return own_bytes(pid)
