"""Starts the last checkpoints of a local run at once, so that a small job does not wait for their interval."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from rainband.worker.bolts.sinks.processor import SinkProcessor
from rainband.worker.worker import Worker


def hurry_last_checkpoint(workers: Sequence[Worker]) -> None:
    """After the end of the input, start a checkpoint if rows are waiting for nothing else."""
    if _is_only_checkpoint_awaited(workers):
        hurry_checkpoints(workers)


def hurry_checkpoints(workers: Iterable[Worker]) -> None:
    """Start a checkpoint in each worker that has unsaved work, unless one is under way."""
    for worker in workers:
        checkpoints = worker.keeper.checkpoints
        if checkpoints is not None and checkpoints.has_unsaved_work and checkpoints.confirmed == checkpoints.number:
            checkpoints.hurry()
            checkpoints.wake()


def _is_only_checkpoint_awaited(workers: Sequence[Worker]) -> bool:
    is_awaited = any(spout.awaits_checkpoint for worker in workers for spout in worker.wiring.local_spouts.values())
    for worker in workers:
        for bolt in worker.wiring.local_bolts.values():
            processor = bolt.runner.processor
            if isinstance(processor, SinkProcessor):
                is_awaited |= processor.gathered.count > 0
            elif not bolt.is_executed:
                return False
    return is_awaited
