"""Tells the successor of a topology which batches of its savepoint the old sinks have written. Pure.

    savepoint 7 has batch 7      the old sink writes it, and reports its name      the new sink does not get it

A sink recognizes a repeated batch only if it would write it to the same place, so not after a change of its format or
partitioning. A batch without such a report is handed over, as after a crash.
"""

from __future__ import annotations

from msgspec.structs import replace

from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.workers.reports import WorkerReports
from rainband.records.checkpoints import Checkpoint, SinkProgress
from rainband.records.heartbeats import WorkerState

SINKS_WAIT_S = 5.0  # that working sinks get for their last batches, however short the user's wait is


def are_writing(reports: WorkerReports, entry: TopologyEntry, savepoint: Checkpoint) -> bool:
    """Whether a sink that is not in an outage has yet to write batches of this savepoint."""
    for beat in filter(None, map(reports.beat, entry.slots)):
        if beat.sinks is None or beat.state is not WorkerState.RUNNING:
            continue
        blocker = entry.plan.component_of.get(beat.blocked_by)
        if blocker is not None and entry.plan.components[blocker].sink_key is None:
            continue  # a call of another component may never return
        if beat.sinks.settled < savepoint.number:
            return True
    return False


def with_written_batches(reports: WorkerReports, entry: TopologyEntry, savepoint: Checkpoint) -> Checkpoint:
    """Add what the workers of `entry` have reported, if the savepoint is one of their own checkpoints."""
    start = entry.row.start
    # Until its first checkpoint, the dead letters that it has made of a batch are saved nowhere.
    if savepoint.taken_from != entry.topology_id or (start is not None and savepoint.number <= start.number):
        return savepoint
    progress: list[SinkProgress] = []
    for slot in entry.slots:
        heard = reports.newest.get(slot)  # also of a worker that has died since
        if heard is not None and heard.beat.sinks is not None:
            progress.append(heard.beat.sinks)
    written = {name for worker in progress for name in worker.written}
    interrupted = {sink for worker in progress if worker.settled < savepoint.number for sink in worker.writing}
    return replace(savepoint, written_batches=tuple(sorted(written)), interrupted_sinks=tuple(sorted(interrupted)))
