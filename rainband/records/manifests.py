"""What is stored beside the state files at `topology.state.url`, so that a restore needs nothing else."""

from __future__ import annotations

from rainband.records.checkpoints import Checkpoint
from rainband.records.lineage import Lineage
from rainband.records.record import Record


class Manifest(Record, frozen=True):
    """The newest complete `checkpoint` of a run, as the Nimbus with this `epoch` knows it.

    `plan` is the digest of the encoded plan. `gap` is the number of the last gap that had ended when it was made: see
    `nimbus/checkpointing/manifests.py`.
    """

    name: str
    topology_id: str
    lineage: Lineage
    epoch: int
    gap: int
    version: int
    active: bool
    plan: str
    checkpoint: Checkpoint


def gap_mark(lineage: Lineage, gap: int) -> str:
    """The name of the file that outdates all manifests of the lineage from before this gap of this run."""
    return f"gap-{lineage.id}-{lineage.run}-{gap}"
