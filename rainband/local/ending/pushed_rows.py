"""Finishes the rows of each `PushSource` before a LocalCluster closes, because nobody can read them again."""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Any

from rainband.local.ending.last_rows import find_staging_sinks, run_ending
from rainband.local.ending.machine import Ending, Observation
from rainband.local.engine import Engine
from rainband.local.storage import DirectoryStorage
from rainband.records.placement import TopologyStatus
from rainband.records.requests import ListTopologies
from rainband.records.statistics import Topologies
from rainband.topology.traits.abilities import ability
from rainband.topology.traits.spout_abilities import ReadingAbility
from rainband.worker.worker import Worker

if TYPE_CHECKING:
    from rainband.local.cluster import LocalCluster

PATIENCE_S = 30.0

log = logging.getLogger("rainband.local")


def finish_pushed_rows(cluster: LocalCluster, patience_s: float) -> None:
    """Return when all are written, or nothing has moved for `patience_s`. Log how many rows are lost."""
    jobs = [] if cluster.has_processes else cluster.do(_jobs_with_pushed_rows)
    try:
        for job in jobs:
            ending = Ending(cluster.now, patience_s, commits_early=True)
            run_ending(cluster, job.name, job.topology_id, ending, partial(cluster.do, job.observe))
    finally:  # also after a second Ctrl-C
        for job in jobs:
            cluster.do(job.report_loss)


def _jobs_with_pushed_rows(engine: Engine) -> list[ClosingJob]:
    buffers = {
        topology_id: [
            rows for part in submitted.topology.parts() if (rows := ability(part, ReadingAbility)._pushed_rows)
        ]
        for topology_id, submitted in engine.submitted_topologies.items()
    }
    if not any(buffers.values()):
        return []
    listed = engine.call(ListTopologies())
    assert isinstance(listed, Topologies)
    return [
        ClosingJob(one.name, one.topology_id, buffers[one.topology_id], one.status is not TopologyStatus.INACTIVE)
        for one in listed.topologies
        if buffers.get(one.topology_id) and one.status is not TopologyStatus.KILLED
    ]


class ClosingJob:
    """A topology that reads `buffers`, which are those of sources/push.py. Rows that are put later may be lost."""

    def __init__(self, name: str, topology_id: str, buffers: list[Any], is_active: bool) -> None:
        self.name = name
        self.topology_id = topology_id
        self.buffers = buffers
        self.ends = [buffer.end for buffer in buffers]
        self.is_active = is_active
        self.last_counts: object = None  # they change while rows move

    def workers(self, engine: Engine) -> list[Worker]:
        return [worker for _, worker in engine.workers(self.topology_id)]

    def observe(self, engine: Engine) -> Observation:
        workers = self.workers(engine)
        is_finished = self.has_saved_all(engine, workers)
        sinks = find_staging_sinks(engine, self.topology_id)
        is_committed = all(sink.is_ending and sink.is_complete for sink in sinks)
        read = [min(buffer.read, end) for buffer, end in zip(self.buffers, self.ends, strict=True)]
        counts = is_finished and is_committed, _useful_work(workers), read, [buffer.safe for buffer in self.buffers]
        have_moved = counts != self.last_counts
        self.last_counts = counts
        return Observation(
            are_read=not self.is_active or (engine.running(self.topology_id) and self.has_read_all(workers)),
            are_finished=is_finished,
            are_committed=is_committed and not have_moved,  # look twice: a watermark may be on its way to a window
            have_moved=have_moved,
            is_hopeless=bool(engine.raised) or any(worker.user_errors.failure for worker in workers),
        )

    def has_read_all(self, workers: list[Worker]) -> bool:
        """After `end()`, the spout must also have seen the end, so that the last windows close."""
        for spout in [spout for worker in workers for spout in worker.wiring.local_spouts.values()]:
            buffer = spout.reading._pushed_rows
            if buffer is not None and buffer.has_ended and not spout.exhausted:
                return False
        if _awaits_on_end(workers):
            return False
        return all(buffer.read >= end for buffer, end in zip(self.buffers, self.ends, strict=True))

    def has_saved_all(self, engine: Engine, workers: list[Worker]) -> bool:
        """Whether all that was read is processed, saved, and written or staged."""
        keepers = [worker.keeper for worker in workers]
        is_saved = not any(keeper.checkpoints is not None and keeper.checkpoints.has_unsaved_work for keeper in keepers)
        is_safe = all(buffer.safe >= buffer.read for buffer in self.buffers)
        has_trees = any(worker.wiring.tracker.pending_count for worker in workers)
        if _count_held(workers):  # a checkpoint on disk keeps them, and their trees do not complete
            if not isinstance(engine.storage, DirectoryStorage):
                return False
            has_trees = False
        return is_saved and is_safe and engine.idle(self.topology_id) and not has_trees and not _waiting(workers)

    def report_loss(self, engine: Engine) -> None:
        """Rows that a checkpoint has are lost too, unless they were written or the checkpoint is on disk."""
        workers = self.workers(engine)
        lost = sum([buffer.end - buffer.safe for buffer in self.buffers])
        if not isinstance(engine.storage, DirectoryStorage):
            unread = sum([buffer.end - buffer.read for buffer in self.buffers])
            # One row may have become many tuples, and others come from ticks or other sources.
            unfinished = unread + _waiting(workers) + _count_held(workers)
            lost = min(max(lost, unfinished), sum([buffer.end for buffer in self.buffers]))
        if lost:
            rows = "1 row passed to put() was" if lost == 1 else f"{lost:,} rows passed to put() were"
            log.error(
                "%s: %s lost, because the job could not finish before its LocalCluster closed. Check its errors, or "
                "give it more time with close(timeout_s=...)",
                self.name,
                rows,
            )


def _useful_work(workers: list[Worker]) -> int:
    """During an outage, ticks would keep bolts working forever without bringing the end any closer."""
    bolts = [bolt for worker in workers for bolt in worker.wiring.bolts()]
    ignored: set[str] = set()
    if any(bolt.status().failure for bolt in bolts):
        for worker in workers:
            for ticking in worker.ticks:
                ignored |= {ticking.component, *worker.plan.downstream(ticking.component)}
    return sum([bolt.work_done() for bolt in bolts if bolt.emitter.component not in ignored])


def _waiting(workers: list[Worker]) -> int:
    """How many tuples are in bolts, in their calls, or unwritten in sinks."""
    bolts = [bolt for worker in workers for bolt in worker.wiring.bolts()]
    begun = [call for bolt in bolts for call in bolt.status().calls if call.began is not None]
    return sum([bolt.queued for bolt in bolts]) + sum([len(call.tups) for call in begun])


def _count_held(workers: list[Worker]) -> int:
    return sum([bolt.count_held() for worker in workers for bolt in worker.wiring.holding.values()])


def _awaits_on_end(workers: list[Worker]) -> bool:
    """Whether the input has ended, and a ManualBolt is yet to get its `on_end`, which a pause would prevent."""
    if not all(spout.exhausted for worker in workers for spout in worker.wiring.local_spouts.values()):
        return False
    return any(worker.wiring.local_bolts[task].awaits_end for worker in workers for task in worker.wiring.holding)
