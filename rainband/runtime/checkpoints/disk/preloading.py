"""Loads the rows that a worker is about to gain, while the topology still runs."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Callable, Collection
from pathlib import Path

from rainband.core.config.settings import Config
from rainband.records.checkpoints import Checkpoint
from rainband.runtime.checkpoints.disk.database import StateDatabase
from rainband.runtime.checkpoints.disk.database_tables import DatabaseTable
from rainband.runtime.checkpoints.disk.loading import Loading, Target
from rainband.runtime.checkpoints.evolution.class_changes import keeps_stored_rows
from rainband.runtime.checkpoints.key_group_assignments import assignments_of
from rainband.state.key_group_sets import groups_by_task
from rainband.topology.plan import Plan

CACHE_BYTES = 8 << 20


def preload(
    database_path: Path, checkpoint: Checkpoint, read: Callable[[str], bytes], plan: Plan, tasks: Collection[int]
) -> None:
    """Add what these `tasks` of the future `plan` lack to the database of their slot. Raises StoreError.

    A worker may be using that database. A later call, and the worker that starts with it, apply only later changes.
    """
    is_on_disk = Config.layer(plan.config)["topology.state.memory.mb"] is not None
    taken = assignments_of(checkpoint, plan, tasks) if is_on_disk and keeps_stored_rows(checkpoint, plan) else None
    if not taken:
        return
    with contextlib.closing(StateDatabase(database_path, CACHE_BYTES, is_preloading=True)) as database:
        if not database_path.exists():
            with database.rebuild(CACHE_BYTES):
                pass
        elif not database.reuse():
            return
        targets = {}
        for task, table in sorted(
            {(assignment.to_task, assignment.to_table) for _, assignments in taken for assignment in assignments}
        ):
            name = plan.component_of[task]
            index = task - plan.tasks[name].start
            targets[task, table] = Target(index, DatabaseTable(database, groups_by_task(plan.components[name])[index]))
        Loading(database, taken, targets, secrets.token_hex(4)).run(read)
