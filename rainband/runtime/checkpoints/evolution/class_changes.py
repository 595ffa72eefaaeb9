"""Decides what new code must do about the classes of stored values: rewrite rows, or compare keys."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum

from rainband.records.checkpoints import Checkpoint
from rainband.runtime.checkpoints.key_group_assignments import has_other_code
from rainband.state.fingerprints import changed_classes
from rainband.topology.plan import Plan


def find_renames(checkpoint: Checkpoint, plan: Plan) -> dict[str, str]:
    """The modules that have another name in `plan`, by their name in the checkpoint."""
    return plan.find_renames(Plan.decode(checkpoint.plan).job_names) if checkpoint.plan else {}


def changes_in(checkpoint: Checkpoint, plan: Plan) -> Iterator[type | None]:
    """The stored classes that the code in this process has changed. None stands for one that is gone or unknown."""
    for part in checkpoint.parts if has_other_code(checkpoint, plan) else ():
        yield from [None] if part.classes is None or find_renames(checkpoint, plan) else changed_classes(part.classes)


def keeps_stored_rows(checkpoint: Checkpoint, plan: Plan) -> bool:
    """Whether rows on disk may pass on without being decoded.

    After a change of a class they may not. A row would keep a removed field, for example, until a later version has a
    field of that name again.
    """
    is_on_disk = all(part.disk for part in checkpoint.parts)
    return is_on_disk and not checkpoint.has_bad_values and not list(changes_in(checkpoint, plan))


def may_merge_keys(checkpoint: Checkpoint, plan: Plan) -> bool:
    """Whether a class has changed whose instances can be keys, of state or of a dict in it."""
    return any(kind is None or is_key_class(kind) for kind in changes_in(checkpoint, plan))


def is_key_class(kind: type) -> bool:
    return issubclass(kind, Enum) or kind.__hash__ not in (None, object.__hash__)
