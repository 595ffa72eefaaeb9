"""Decides whether a file with a secret is private enough.

Kubernetes mounts a secret as a directory of mode 1777 with links that lead through `..data`. The files belong to root,
and a pod reads them by its `fsGroup`. Nobody can change that with chmod.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path


def is_secret_volume(directory: Path) -> bool:
    """Whether Kubernetes has filled this directory."""
    data = directory / "..data"
    return os.path.islink(data) and _has_trusted_owner(data.lstat())


def open_without_links(path: str, flags: int) -> int:
    """An `opener` that follows only the links of Kubernetes."""
    return os.open(path, flags if is_secret_volume(Path(path).parent) else flags | os.O_NOFOLLOW)


def is_private_file(path: Path, found: os.stat_result) -> bool:
    """`found` describes the file that was opened at `path`."""
    allowed = 0
    if is_secret_volume(path.parent):
        # The default mode is 0644, but only the pod sees its read-only mount.
        allowed = 0o044 if os.statvfs(path).f_flag & os.ST_RDONLY else 0o040
    elif _has_our_group(found) and (found.st_uid != os.getuid() or not found.st_mode & stat.S_IWUSR):
        allowed = 0o040  # it was handed to us; our own file of mode 0640 is rather an accident of the umask
    return stat.S_ISREG(found.st_mode) and _has_trusted_owner(found) and not found.st_mode & 0o077 & ~allowed


def is_private_directory(path: Path, found: os.stat_result) -> bool:
    allowed = 0o050 if _has_our_group(found) else 0
    if is_secret_volume(path):
        allowed = 0o077 if found.st_mode & stat.S_ISVTX or os.statvfs(path).f_flag & os.ST_RDONLY else 0o055
    return _has_trusted_owner(found) and not found.st_mode & 0o077 & ~allowed


def _has_trusted_owner(found: os.stat_result) -> bool:
    return found.st_uid in (os.getuid(), 0)


def _has_our_group(found: os.stat_result) -> bool:
    return found.st_gid in (os.getgid(), *os.getgroups())
