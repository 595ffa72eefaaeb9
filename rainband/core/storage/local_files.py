"""Creates, replaces and locks files and folders on this host, so that they survive a power cut."""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from typing import BinaryIO

from rainband.errors import Refused

PART = ".part"


def make_local_folders(path: Path, mode: int = 0o777) -> None:
    """Create the missing folders so that they survive a power cut."""
    missing = list(takewhile(lambda folder: not folder.is_dir(), (path, *path.parents)))
    if missing:
        os.makedirs(path, mode, exist_ok=True)
    for folder in missing:
        sync_directory(folder.parent)


def find_other_spelling(path: Path) -> str | None:
    """Return the name of the existing file or folder that `path` leads to, if the two differ only in case."""
    with suppress(OSError):
        target = Path(os.path.realpath(path, strict=True))
        names = os.listdir(target.parent)
        for name in [target.name] if target.name in names else names:
            if name != path.name and name.lower() == path.name.lower():
                return name
    return None


def refuse_other_spelling(path: Path, what: str) -> None:
    """Raise Refused if `what` at `path` would take the place of something whose name differs only in case."""
    if other := find_other_spelling(path):
        problem = f"{what} would collide with {path.with_name(other)}, because that disk ignores case"
        raise Refused(problem, "Choose another name, or use the same spelling")


@contextmanager
def replace_file(
    path: Path, mode: int = 0o666, *, part: Path | None = None, sync_name: bool = True
) -> Iterator[BinaryIO]:
    """Create or replace a local file atomically. Raises OSError.

    The block writes to `part`, which is synced and renamed to `path` unless the block raises. Without `sync_name`, a
    power cut may bring back the old file.
    """
    part = part or path.with_name(path.name + PART)
    part.unlink(missing_ok=True)  # a leftover would keep its mode
    try:
        with open(part, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        os.replace(part, path)
    except BaseException:
        part.unlink(missing_ok=True)
        raise
    if sync_name:
        sync_directory(path.parent)


def sync_directory(directory: Path) -> None:
    """Make sure that the file names in `directory` survive a power cut."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # some network shares cannot sync a directory
            raise
    finally:
        os.close(descriptor)


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Let only one process at a time continue."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)
