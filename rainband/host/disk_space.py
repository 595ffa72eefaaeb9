"""Measures the disk of a daemon's state directory."""

from __future__ import annotations

import shutil
from pathlib import Path

from rainband.records.heartbeats import DiskSpace


def disk_space(directory: Path) -> DiskSpace | None:
    """None if it cannot be read."""
    try:
        usage = shutil.disk_usage(directory)
    except OSError:
        return None
    return DiskSpace(usage.free, usage.total)
