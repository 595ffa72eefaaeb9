"""Expands the wildcard `**` on this machine. `glob` would follow a link that loops until the path is too long."""

from __future__ import annotations

import os
from collections.abc import Iterator


def walk_visible(root: str, with_files: bool) -> Iterator[str]:
    """Yield what `glob.glob` does for "./**", or without files for "./**/", but skip links that loop."""
    if os.path.isdir(root):
        yield "./"
        yield from _walk(root, "./", (os.path.realpath(root),), with_files)


def _walk(root: str, folder: str, route: tuple[str, ...], with_files: bool) -> Iterator[str]:
    """`route` has the real paths of the folders from `root` down to `folder`."""
    for entry in _list_visible(os.path.join(root, folder)):
        if not _is_folder(entry):
            if with_files:
                yield folder + entry.name
            continue
        real = os.path.realpath(entry.path) if entry.is_symlink() else os.path.join(route[-1], entry.name)
        if any(os.path.join(passed, "").startswith(os.path.join(real, "")) for passed in route):
            continue
        inner = f"{folder}{entry.name}/"
        yield folder + entry.name if with_files else inner
        yield from _walk(root, inner, (*route, real), with_files)


def _list_visible(folder: str) -> list[os.DirEntry[str]]:
    """An unreadable folder counts as empty. The caller reports it when it looks inside."""
    try:
        with os.scandir(folder) as entries:
            return [entry for entry in entries if not entry.name.startswith(".")]
    except OSError:
        return []


def _is_folder(entry: os.DirEntry[str]) -> bool:
    try:
        return entry.is_dir()
    except OSError:
        return False
