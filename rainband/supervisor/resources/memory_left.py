"""Finds out how much more memory the workers of this host can take. In a container, its limit comes first."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import psutil

from rainband.supervisor.resources.oom_kills import GROUPS, counter_file, read_groups

LIMITS = {"memory.max": "anon", "memory.limit_in_bytes": "total_rss"}
"""For cgroups version 2 and 1: the file with the limit, and the line of memory.stat with what cannot be reclaimed."""


def memory_left() -> int | None:
    """In bytes. None if it cannot be read."""
    found = [left for group in own_groups() if (left := left_in(group)) is not None]
    with contextlib.suppress(OSError):
        found.append(psutil.virtual_memory().available)
    return min(found, default=None)


def own_groups() -> list[Path]:
    """The control group of this process, and those above it."""
    counter = counter_file(read_groups(os.getpid()))
    return [group for group in (counter.parents if counter is not None else ()) if group.is_relative_to(GROUPS)]


def left_in(group: Path) -> int | None:
    """None if the control group has no limit."""
    for file, line in LIMITS.items():
        with contextlib.suppress(OSError, ValueError):
            limit = int((group / file).read_text())
            words = (group / "memory.stat").read_text().split()
            return max(0, limit - int(words[words.index(line) + 1]))
    return None
