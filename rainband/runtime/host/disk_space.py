"""Measures the disk of a daemon's state directory."""

from __future__ import annotations

import shutil
from pathlib import Path

from rainband.records.heartbeats import DiskSpace


def is_nearly_full(directory: Path) -> bool:
    """Whether less than a tenth of its file system is free, and less than 1 GiB."""
    usage = shutil.disk_usage(directory)
    return DiskSpace(usage.free, usage.total).is_nearly_full()


def disk_space(directory: Path) -> DiskSpace | None:
    """None if it cannot be read."""
    try:
        usage = shutil.disk_usage(directory)
    except OSError:
        return None
    return DiskSpace(usage.free, usage.total)
