"""Identifies this machine. Containers on one machine get the same answer."""

from __future__ import annotations

import functools
from pathlib import Path


@functools.cache
def read_machine_id() -> str:
    """An id that stays the same until this machine boots again, or '' if the system has none."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""
