"""Remembers where this user's `rainband up` runs, so that later commands find it without options.

Each `up` has a file in `~/.rainband/up` with its address, and holds a lock on it. So the file of a killed `up` is
ignored.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from rainband.core.config.sources import expand_home
from rainband.errors import UsageError

DIRECTORY = "~/.rainband/up"


class Here(NamedTuple):
    """The address of Nimbus, and the directory with all state."""

    nimbus: str
    state: str


@contextlib.contextmanager
def remembered(here: Here) -> Iterator[bool]:
    """Inside the block, `recall` finds this cluster, or the newest of several. Yields False if it cannot be written."""
    file, path = None, Path()
    with contextlib.suppress(OSError, UsageError):
        directory = expand_home(DIRECTORY)
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor, name = tempfile.mkstemp(dir=directory)
        file, path = os.fdopen(descriptor, "w"), Path(f"{name}.json")
        fcntl.flock(file, fcntl.LOCK_EX)
        file.write(json.dumps(here._asdict()))
        file.flush()
        # Only now can `recall` see it, which would delete a file without a lock.
        Path(name).rename(path)
    try:
        yield file is not None
    finally:
        if file is not None:
            path.unlink(missing_ok=True)
            file.close()


def recall() -> Here | None:
    """The cluster that `rainband up` runs for this user now, or None. If there are several, it is the newest."""
    with contextlib.suppress(OSError, UsageError, ValueError, TypeError):
        files = sorted(expand_home(DIRECTORY).glob("*.json"), key=lambda path: path.stat().st_mtime_ns, reverse=True)
        for path in files:
            with path.open() as file:
                try:
                    fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except BlockingIOError:  # it is locked, so that cluster is running
                    return Here(**json.load(file))
            path.unlink(missing_ok=True)
    return None
