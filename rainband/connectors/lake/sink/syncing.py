"""Syncs the files of a commit to a local table. The libraries do not, and its staged rows are deleted afterwards."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from rainband.core.storage.filesystems import local_path
from rainband.core.storage.local_files import sync_directory


def sync_table_files(table_url: str, urls: Iterable[str]) -> None:
    """Make the local ones of these files survive a power cut, with their folders up to the table's. Raises OSError."""
    root = Path(os.path.abspath(local_path(table_url) or ""))
    folders: set[Path] = set()
    for name in filter(None, map(local_path, urls)):
        path = Path(os.path.abspath(name))
        with suppress(FileNotFoundError), path.open("rb") as file:  # maintenance may have replaced it since
            os.fsync(file.fileno())
            folders.add(path.parent)
            folders.update([folder for folder in path.parents if folder.is_relative_to(root.parent)])
    for folder in folders:
        sync_directory(folder)
