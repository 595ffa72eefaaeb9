"""Loads the rows that a worker is about to gain, while the topology still runs."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from rainband.records.checkpoints import Checkpoint
from rainband.topology.plan import Plan


def preload(
    database_path: Path, checkpoint: Checkpoint, read: Callable[[str], bytes], plan: Plan, tasks: Collection[int]
) -> None:
    """Files without key groups cannot be loaded ahead."""
