"""Chooses the lowest format number that describes a worker's files, so that an earlier release can often read them."""

from __future__ import annotations

from rainband.checkpoints.snapshot import Snapshot
from rainband.records.checkpoints import (
    EDITS_FORMAT,
    FORMAT,
    KEEPS_CANDIDATES,
    STORED_ONCE,
    STORED_ONCE_FORMAT,
    Checkpoint,
)
from rainband.state.list_edits import EditedRows
from rainband.topology.plan import Plan

FORMAT_BY_ENTRY = {STORED_ONCE: STORED_ONCE_FORMAT, KEEPS_CANDIDATES: EDITS_FORMAT}


def first_format(plan: Plan, restored: Checkpoint | None) -> int:
    """The format with which a worker starts. It never falls, because rows of an earlier version may be left."""
    planned = [FORMAT_BY_ENTRY.get(entry, FORMAT) for each in plan.components.values() for entry in each.layout]
    inherited = [] if restored is None else [part.format for part in restored.parts]
    return max([FORMAT, *planned, *inherited])


def format_of(snapshot: Snapshot, at_least: int) -> int:
    """The format of a worker's files once this snapshot is written."""
    has_edits = any(isinstance(rows, EditedRows) and rows.lists_numbered for _, _, rows in snapshot.tables)
    return max(at_least, EDITS_FORMAT if has_edits else FORMAT)
