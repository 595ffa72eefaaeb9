"""Measures the disk of a daemon's state directory."""

from __future__ import annotations

import shutil
from pathlib import Path

from rainband.records.heartbeats import DiskSpace

FREE_SHARE = 0.1
FREE_BYTES = 1 << 30


def is_nearly_full(directory: Path) -> bool:
    """Whether less than a tenth of its file system is free, and less than 1 GiB."""
    usage = shutil.disk_usage(directory)
    return usage.free < min(FREE_SHARE * usage.total, FREE_BYTES)


def disk_space(directory: Path) -> DiskSpace | None:
    """None if it cannot be read."""
    try:
        usage = shutil.disk_usage(directory)
    except OSError:
        return None
    return DiskSpace(usage.free, usage.total)
