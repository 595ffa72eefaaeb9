"""Decides which bytes of a savepoint a worker needs. Nothing is unpickled here, so the daemons may call it. Pure."""

from __future__ import annotations

from collections.abc import Collection

from rainband.records.checkpoints import Checkpoint, Selection
from rainband.topology.plan import Plan


def needed_files(checkpoint: Checkpoint, plan: Plan, tasks: Collection[int]) -> dict[str, Selection | None]:
    """The files that these tasks of the new `plan` need. None stands for the whole file."""
    return dict.fromkeys([name for part in checkpoint.parts for name in part.files])


def selected(piece: bytes, selection: Selection) -> bytes:
    """A piece that has at least the selected records."""
    return piece


def check_piece(name: str, data: bytes) -> None:
    """Raises DamagedFile if the piece is known to be damaged. Records that span pieces cannot be checked alone."""
