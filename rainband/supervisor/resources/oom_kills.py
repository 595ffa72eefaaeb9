"""Finds out whether the kernel killed a process because memory ran out. It counts such kills per control group."""

from __future__ import annotations

import contextlib
from pathlib import Path

GROUPS = Path("/sys/fs/cgroup")
KILLED_FOR_MEMORY = ", killed by the kernel: out of memory"


class OomKills:
    """Counts the kills in a process's control group since this object was made. Without a kernel counter it is 0."""

    def __init__(self, pid: int) -> None:
        self._file = counter_file(read_groups(pid))
        self._before = read_kills(self._file)

    def more(self) -> bool:
        """Whether there have been any kills."""
        return read_kills(self._file) > self._before


def read_groups(pid: int) -> str:
    """The control groups of a process as listed by the kernel, one per line, or '' if it does not list them."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/cgroup") as file:
        return file.read()
    return ""


def counter_file(groups: str) -> Path | None:
    """The file with the kernel's counter for a process in `groups`, for cgroups version 2 or 1."""
    for line in groups.splitlines():
        number, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            # Without a cgroup namespace, a container is told the host's path, but has its own group at the root.
            group = GROUPS / "memory" / path.lstrip("/")
            return (group if group.is_dir() else GROUPS / "memory") / "memory.oom_control"
        if number == "0" and (GROUPS / path.lstrip("/") / "memory.events").exists():
            return GROUPS / path.lstrip("/") / "memory.events"
    return None


def read_kills(file: Path | None) -> int:
    """The number after `oom_kill`, or 0 if there is none."""
    with contextlib.suppress(OSError, ValueError):
        for line in file.read_text().splitlines() if file is not None else ():
            name, _, number = line.partition(" ")
            if name == "oom_kill":
                return int(number)
    return 0
