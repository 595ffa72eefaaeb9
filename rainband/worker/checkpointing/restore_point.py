"""The checkpoint from which one worker starts, and the ways to read it."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from pathlib import Path

from msgspec.structs import replace

from rainband.records.checkpoints import CheckpointPart
from rainband.runtime.checkpoints.evolution.class_changes import keeps_stored_rows
from rainband.runtime.checkpoints.evolution.unloadable_values import Losses
from rainband.runtime.checkpoints.files import SavedRows
from rainband.runtime.checkpoints.key_group_assignments import PartAssignments, assignments_of
from rainband.topology.plan import Plan
from rainband.worker.checkpointing.protocol import WorkerCheckpoints
from rainband.worker.checkpointing.restore.savepoints import records_of
from rainband.worker.host_interface import Surroundings


class RestorePoint:
    """`checkpoint` is None if the topology begins without state. `losses` are the values that could not be loaded."""

    def __init__(self, checkpoints: WorkerCheckpoints, plan: Plan, surroundings: Surroundings) -> None:
        self.checkpoint = checkpoints.assignment.checkpoint
        self.is_savepoint = self.checkpoint is not None and bool(self.checkpoint.plan)
        self.files = checkpoints.files
        self.tasks = checkpoints.tasks.keys()
        self.plan = plan
        self.surroundings = surroundings
        self.losses = Losses()

    def read(self, name: str) -> bytes:
        self.surroundings.still_restoring()
        return self.surroundings.read_blob(name) if self.is_savepoint else self.files.read(name)

    def adopt(self, name: str, new_name: str) -> int:
        """Make a file one of this worker's. Returns its size. Raises StoreError."""
        self.surroundings.still_restoring()
        path_of = self.surroundings.blob_path if self.is_savepoint else Path
        return self.files.adopt(new_name, lambda: self.read(name), None if path_of is None else path_of(name))

    @cached_property
    def assignments(self) -> list[PartAssignments] | None:
        """See `assignments_of`."""
        return [] if self.checkpoint is None else assignments_of(self.checkpoint, self.plan, self.tasks)

    def assignments_on_disk(self) -> list[PartAssignments] | None:
        """The assignments, if a database can take their rows as they are."""
        return self.assignments if self.checkpoint is None or keeps_stored_rows(self.checkpoint, self.plan) else None

    def own_part(self) -> CheckpointPart | None:
        """The part that the very same tasks have written, if there is one."""
        parts = () if self.checkpoint is None or self.is_savepoint else self.checkpoint.parts
        return next((part for part in parts if set(part.tasks) == self.tasks), None)

    def records(self, with_rows: bool = True) -> Iterable[SavedRows]:
        """The records, converted for the tasks of the plan. Without `with_rows`, none of keyed tables on disk."""
        checkpoint = self.checkpoint
        if checkpoint is None:
            return ()
        if not with_rows:
            checkpoint = replace(checkpoint, parts=tuple(map(without_rows, checkpoint.parts)))
        return records_of(checkpoint, self.read, self.plan, self.tasks, self.losses, self.surroundings.state_directory)


def without_rows(part: CheckpointPart) -> CheckpointPart:
    assert part.disk is not None
    disk = replace(part.disk, rest_from=0, numbers=(), inherited=())
    first = part.disk.rest_from
    return replace(part, files=part.files[first:], newest_from=part.newest_from - first, disk=disk)
