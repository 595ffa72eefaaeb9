"""Decides which bolts should call `on_end`, because all their input has been executed, based on heartbeats. Pure.

    spout -> parse (level 2) -> join (level 1) -> store (level 0)
    the spout has finished, and no tuples are queued        notify parse
    the tuples that parse emitted in on_end are executed    notify join, and so on

First the spouts must have finished, no row may wait for a replay, and no tuple may be queued or in flight, which
`QuiescenceProof` proves. Then bolts hold all tuples that are still pending, and may do so until their `on_end`.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import replace

from rainband.nimbus.entries import TopologyEntry
from rainband.nimbus.placement.assignments import newer
from rainband.nimbus.workers.quiescence import QuiescenceProof
from rainband.records.heartbeats import TaskCount, WorkerHeartbeat, WorkerState
from rainband.records.placement import Slot, TopologyStatus

TICK = "topology.tick.tuple.freq.secs"


class EndOfInput:
    """Checks the newest heartbeats of all workers whenever some have arrived."""

    def __init__(self) -> None:
        self.rest = QuiescenceProof(is_exhausted)

    def look(
        self, entry: TopologyEntry, beats: Mapping[Slot, WorkerHeartbeat], turns: Mapping[Slot, int]
    ) -> int | None:
        """The level of the bolts to notify now, or None."""
        counts = [count for beat in beats.values() for count in beat.tasks]
        levels = [level_of(entry, count) for count in counts if count.awaits_end]
        if not levels or entry.row.status is not TopologyStatus.ACTIVE or not self.rest.check(entry, beats, turns):
            return None
        level = max(levels)
        pending = any(beat.pending for beat in beats.values())
        above = [count for count in counts if is_bolt(entry, count) and level_of(entry, count) > level]
        if entry.plan.has_state:
            # Held tuples may keep other branches from finishing, by holding their watermarks.
            ending = {count.component for count in counts if count.awaits_end and level_of(entry, count) == level}
            above = [count for count in above if not ending.isdisjoint(entry.plan.downstream(count.component))]
        if any(may_still_emit(entry, count, pending) for count in above):
            return None
        return level


def notified(entry: TopologyEntry, level: int, epoch: int) -> TopologyEntry:
    """`entry` with an assignment that notifies the bolts on `level` that all their input has been executed."""
    assert entry.assignment is not None
    return replace(entry, assignment=newer(entry.assignment, epoch, end_level=level))


def is_exhausted(beat: WorkerHeartbeat, version: int, spouts: Set[str]) -> bool:
    """Whether the spouts of a worker will emit nothing more by themselves. Bolts may still hold tuples."""
    return beat.state is WorkerState.RUNNING and beat.version >= version and beat.exhausted and not beat.paused


def level_of(entry: TopologyEntry, count: TaskCount) -> int:
    return entry.plan.components[count.component].level


def is_bolt(entry: TopologyEntry, count: TaskCount) -> bool:
    return entry.plan.components[count.component].kind == "bolt"


def may_still_emit(entry: TopologyEntry, count: TaskCount, has_pending: bool) -> bool:
    """Whether a bolt has work left. The tuples that it holds count only if it has ticks, in which it may emit."""
    component = entry.plan.components[count.component]
    has_ticks = component.config.get(TICK, entry.plan.config.get(TICK)) is not None
    if entry.plan.has_state:
        return has_ticks if count.held else not count.finished
    return not count.finished or (has_pending and has_ticks and count.executed > count.acked + count.failed)
