"""Chooses the small files of an Iceberg table that an upsert rewrites along with its own rows.

A commit of only new keys adds a file, and every later upsert has to read that file's statistics. PyIceberg has no
compaction, so a table with rising ids would get slower with each commit. Larger files are left to the user's engine.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

FILES_STEP = 8  # new files between two searches
PARTITION_FILES_MIN = 4
SMALL_ROWS = 100_000
SMALL_SHARE = 16  # a file is small if this many of its size fit into the memory of one commit
FILES_MAX = 200  # in one commit


def small_files(tasks: Sequence[Any], spec_id: int, memory_bytes: int) -> list[Any]:
    """The small files of each partition that has several, up to a total size of `memory_bytes` on disk."""
    by_partition: dict[object, list[Any]] = {}
    for task in tasks:
        file = task.file
        is_small = file.record_count < SMALL_ROWS and file.file_size_in_bytes * SMALL_SHARE < memory_bytes
        if is_small and file.spec_id == spec_id:
            by_partition.setdefault(file.partition, []).append(task)
    mergeable = [task for own in by_partition.values() if len(own) >= PARTITION_FILES_MIN for task in own]
    chosen, size = [], 0
    for task in mergeable[:FILES_MAX]:
        size += task.file.file_size_in_bytes
        if size > memory_bytes:
            break
        chosen.append(task)
    return chosen
