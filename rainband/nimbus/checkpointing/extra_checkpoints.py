"""Decides when a pause needs a checkpoint ahead of the interval. Pure.

The first checkpoint of a pause often has tuples in flight, so it is passed over as a savepoint. Another one is taken
once the queues are empty, or the wait for that ends. Until then the interval holds.

Nimbus asks for it with a new version of the assignment, because paused workers take one checkpoint for each version.
"""

from __future__ import annotations

from math import inf

from msgspec.structs import replace

from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.workers.quiescence import QuiescenceProof
from rainband.nimbus.workers.reports import WorkerReports
from rainband.records.heartbeats import TaskCount

FIRST_GAP_S = 0.1


class ExtraCheckpoints:
    """The extra checkpoints of one pause. `passed_over` is the number of the newest one that was not still."""

    def __init__(self) -> None:
        self.passed_over = 0
        self._requested_after = 0
        self._not_before = -inf
        self._gap_s = FIRST_GAP_S
        # Pending rows do not count here, because their acks may be waiting for this checkpoint.
        self._proof = QuiescenceProof(lambda beat, version, spouts: beat.version >= version)

    def is_due(self, entry: TopologyEntry, reports: WorkerReports, wait_ends_at: float, now: float) -> bool:
        if self.passed_over == self._requested_after:
            return False
        return now >= wait_ends_at or (now >= self._not_before and self._are_queues_empty(entry, reports))

    def note_request(self, now: float) -> None:
        """Record a request, and back off, because ticks and timers may fill the queues again and again."""
        self._requested_after = self.passed_over
        self._not_before = now + self._gap_s
        self._gap_s *= 2

    def _are_queues_empty(self, entry: TopologyEntry, reports: WorkerReports) -> bool:
        idle_beats = {}
        for slot in entry.slots:
            beat = reports.beat(slot)
            if beat is not None and not any(has_input(entry, count) for count in beat.tasks):
                idle_beats[slot] = replace(beat, idle=True)
        return self._proof.check(entry, idle_beats, {slot: reports.newest[slot].turn for slot in idle_beats})


def has_input(entry: TopologyEntry, count: TaskCount) -> bool:
    """Whether a checkpoint would save tuples in flight for this task. A sink's rows only wait for it."""
    component = entry.plan.components.get(count.component)
    if component is None or component.kind == "spout" or component.sink_key is not None:
        return False
    return bool(count.queued or count.retrying or count.call_age_s)
