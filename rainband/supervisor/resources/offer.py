"""Finds out what this host offers, unless its settings say so. In a container, its limits come first."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import psutil

from rainband.core.config.resources import CPU, MEMORY, Amounts
from rainband.supervisor.resources.memory_left import LIMITS, own_groups
from rainband.supervisor.resources.oom_kills import GROUPS, read_groups


def offered(stated: Amounts) -> dict[str, float]:
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    found = {CPU: float(cores), MEMORY: float(psutil.virtual_memory().total >> 20)}
    for group in [*own_groups(), *list_cpu_groups(read_groups(os.getpid()))]:
        found |= {name: min(found[name], limit) for name, limit in limits_of(group).items()}
    return {**found, **stated}


def list_cpu_groups(groups: str, root: Path = GROUPS) -> list[Path]:
    """Return a process's group in the CPU tree of cgroups version 1, and those above it.

    Without a cgroup namespace, a container is told the host's path, but has its own group at the top of the tree.
    """
    for line in groups.splitlines():
        _, controllers, path = line.split(":", 2)
        if "cpu" in controllers.split(","):
            relative = Path(path.lstrip("/"))
            return [root / "cpu" / group for group in (relative, *relative.parents)]
    return []


def limits_of(group: Path) -> dict[str, float]:
    """Return the cores and megabytes that one control group allows, for cgroups version 2 or 1."""
    found = {}
    with contextlib.suppress(OSError, ValueError):
        quota, period = (group / "cpu.max").read_text().split()
        found[CPU] = int(quota) / int(period)
    with contextlib.suppress(OSError, ValueError):
        quota_us = int((group / "cpu.cfs_quota_us").read_text())
        if quota_us > 0:  # -1 means no limit
            found[CPU] = quota_us / int((group / "cpu.cfs_period_us").read_text())
    for file in LIMITS:
        with contextlib.suppress(OSError, ValueError):
            found[MEMORY] = float(int((group / file).read_text()) >> 20)
    return found
