"""Decides whether a worker uses more memory than it may, together with its child processes."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import psutil

from rainband.config.resources import MEMORY
from rainband.errors import RainbandError
from rainband.host.directories import read_plan
from rainband.records.placement import Assignment, Slot

MB = 1 << 20


class MemoryLimit:
    """The limit of one slot: `least_mb`, or what the executors there have reserved, if that is more."""

    def __init__(self, least_mb: int, slot: Slot) -> None:
        self._least_mb = least_mb
        self._slot = slot
        self._reserved: tuple[Assignment | None, float] = None, 0.0

    def check(self, pid: int, home: Path, assignment: Assignment) -> str:
        """Why the worker must be restarted, or ''."""
        if self._reserved[0] is not assignment:
            try:
                plan = read_plan(home)
            except RainbandError:
                plan = None
            if plan is None:
                return ""  # it may have reserved more
            executors = [placement.executor for placement in assignment.on(self._slot)]
            self._reserved = assignment, plan.resources_of(executors).get(MEMORY, 0.0)
        return describe_excess(pid, max(self._least_mb, self._reserved[1]))


def describe_excess(pid: int, limit_mb: float) -> str:
    """Say how far a process and its children exceed the limit, or return ''."""
    processes = in_session(pid)
    used_mb = sum(map(own_bytes, processes)) / MB
    if used_mb > limit_mb and len(processes) > 1:
        # Forked processes share pages, which were counted for each. The exact number takes longer to find.
        used_mb = min(used_mb, sum(map(proportional_bytes, processes)) / MB)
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
    except (OSError, psutil.Error):
        return 0
    return int(memory.rss - getattr(memory, "shared", 0))


def proportional_bytes(pid: int) -> int:
    """Resident memory, in which each page is divided among the processes that share it. Only Linux knows that."""
    try:
        return int(psutil.Process(pid).memory_full_info().pss)
    except (OSError, psutil.Error, AttributeError):
        return own_bytes(pid)
