"""Counts the confirmed rows that a kill drops. Pure.

A source has forgotten only rows from before the last checkpoint. That checkpoint says how many of them were unfinished,
and names the batches that sinks were about to write. Heartbeats say which of those are written. They usually lag, so
even a kill without a wait gives working sinks a moment to report that, during which no further checkpoint completes.
"""

from __future__ import annotations

from collections import Counter

from rainband.nimbus.deploys.sink_handover import are_writing
from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.workers.reports import WorkerReports
from rainband.records.checkpoints import Checkpoint
from rainband.records.heartbeats import WorkerHeartbeat, WorkerState
from rainband.topology.plan import Plan
from rainband.topology.rules.confirmed_rows import count_lost, count_lost_now, find_early_spouts, losing_bolts


def awaits_last_write(reports: WorkerReports, entry: TopologyEntry, checkpoint: Checkpoint | None) -> bool:
    """Whether a working sink has yet to report the write of rows that would otherwise be lost."""
    if checkpoint is None or not are_writing(reports, entry, checkpoint):
        return False
    unwritten = _count_unwritten(checkpoint, _list_running(reports, entry))
    return count_lost(entry.plan, unwritten, find_early_spouts(entry.plan, checkpoint.parts)) > 0


def count_dropped(reports: WorkerReports, entry: TopologyEntry, checkpoint: Checkpoint | None) -> int:
    """How many confirmed rows end with the topology, at most.

    Only the `checkpoint` shows those of a worker that is not running, and those confirmed since a worker's heartbeat.
    """
    beats = _list_running(reports, entry)
    reported = count_lost_now(entry.plan, beats)
    if checkpoint is None:
        return reported
    unfinished = _count_unwritten(checkpoint, beats)
    for part in checkpoint.parts:
        unfinished.update(part.unfinished_rows)
    saved = count_lost(entry.plan, unfinished, find_early_spouts(entry.plan, checkpoint.parts))
    current = [beat for beat in beats if beat.last_snapshot is None or beat.last_snapshot >= checkpoint.number]
    is_reported = bool(current) and len(current) == len(entry.slots)
    if _counts_all_rows(checkpoint, entry.plan):  # any further rows are newer, so their sources still have them
        return min(reported, saved) if is_reported else saved
    return reported if is_reported else max(reported, saved)


def _count_unwritten(checkpoint: Checkpoint, beats: list[WorkerHeartbeat]) -> Counter[str]:
    """Count by sink the rows of the checkpoint's due batches that no heartbeat shows as written."""
    written = {name for beat in beats if beat.sinks is not None for name in beat.sinks.written}
    written.update(checkpoint.written_batches)  # by the version before, if it is a savepoint
    rows: Counter[str] = Counter()
    for part in checkpoint.parts:
        for batch in part.due_batches or ():
            if batch.name not in written:
                rows[batch.sink] += batch.rows
    return rows


def _counts_all_rows(checkpoint: Checkpoint, plan: Plan) -> bool:
    """Whether no confirmed row can be hidden in it: on its way to another worker, or in state that emits later."""
    if checkpoint.plan or any(part.due_batches is None for part in checkpoint.parts):
        return False
    if len(checkpoint.parts) > 1 and any(part.under_way for part in checkpoint.parts):
        return False
    bolts = [plan.components[name] for name in losing_bolts(plan, find_early_spouts(plan, checkpoint.parts))]
    return not any(bolt.stateful and bolt.sink_key is None for bolt in bolts)


def _list_running(reports: WorkerReports, entry: TopologyEntry) -> list[WorkerHeartbeat]:
    """Return the last heartbeat of each running worker."""
    return [beat for beat in map(reports.beat, entry.slots) if beat and beat.state is WorkerState.RUNNING]
