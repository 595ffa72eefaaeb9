"""Lets Beam's local file system in a worker take relative paths as the script does. Elements keep their paths."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from functools import cache, wraps
from typing import Any

from apache_beam.io.filesystem import FileMetadata
from apache_beam.io.localfilesystem import LocalFileSystem

TAKE_A_PATH = ("mkdirs", "create", "open", "exists", "size", "last_updated", "checksum")
TAKE_LISTS = ("copy", "rename", "delete")


def resolve(path: str, folder: str) -> str:
    """Where a path is on this host. `folder` is the script's working directory.

    A file that is not there may have been uploaded with the job. The worker's own working directory has those.
    """
    there = os.path.join(folder, path)
    is_uploaded = not os.path.exists(there) and os.path.exists(path)
    return path if is_uploaded or not path or not os.path.isdir(folder) else there


@cache
def start_paths_at(folder: str) -> None:
    """Only for the process of a worker. Beam allows one file system for local paths, so that one is changed."""
    system = LocalFileSystem
    list_files, metadata = system._list, system.metadata

    def for_one(method: Callable[..., Any]) -> Callable[..., Any]:
        return wraps(method)(lambda self, path, *more, **named: method(self, resolve(path, folder), *more, **named))

    def for_lists(method: Callable[..., Any]) -> Callable[..., Any]:
        return lambda self, *lists: method(self, *[[resolve(path, folder) for path in paths] for paths in lists])

    def as_given(found: Any, path: str) -> Any:
        return FileMetadata(path, found.size_in_bytes, found.last_updated_in_seconds)

    def listed(self: Any, path: str) -> Iterator[Any]:
        there = resolve(path, folder)
        return (as_given(found, path + found.path.removeprefix(there)) for found in list_files(self, there))

    for name in TAKE_A_PATH:
        setattr(system, name, for_one(getattr(system, name)))
    for name in TAKE_LISTS:
        setattr(system, name, for_lists(getattr(system, name)))
    system.metadata = lambda self, path: as_given(metadata(self, resolve(path, folder)), path)
    system._list = listed
