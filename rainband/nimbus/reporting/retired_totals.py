"""Sums of workers that have ended, and of tasks that have moved away, so that totals never fall. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from rainband.nimbus.reporting.report_sums import lasting, minus, plus
from rainband.records.heartbeats import EdgeCount, StreamCount, TaskCount, WorkerHeartbeat
from rainband.records.history import SavedTotals

COUNTERS_MAX = 1000
NUMBERS = ("emitted", "executed", "acked", "failed", "errors", "execute_s")

Edge = tuple[str, str, str]
Stream = tuple[str, str]


class RetiredTotals:
    """`tasks`, `streams`, `edges` and `counters` are the sums of all reports that were added."""

    def __init__(self, saved: SavedTotals) -> None:
        self.tasks = {count.task: count for count in saved.tasks}
        self.streams = {(count.component, count.stream): count for count in saved.streams}
        self.edges = {(count.source, count.stream, count.target): count for count in saved.edges}
        self.counters: Counter[str] = Counter()

    def add(self, beat: WorkerHeartbeat) -> None:
        """Add the last heartbeat of a process that has ended."""
        self.add_tasks(beat.tasks)
        self.streams = streams_with(self.streams, beat)
        self.edges = edges_with(self.edges, beat)
        if len(self.counters) < COUNTERS_MAX:
            self.counters.update(beat.counters)

    def add_tasks(self, counts: Iterable[TaskCount]) -> None:
        """Add tasks that have left a process which is still running."""
        for count in counts:
            self.tasks[count.task] = lasting(plus(self.tasks.get(count.task), count))

    def take_back(self, last: WorkerHeartbeat, beat: WorkerHeartbeat) -> None:
        """Subtract the report `last`, because its process is still running and `beat` contains its counts again.

        This does not apply to tasks that the process has started again, because their counts begin at zero.
        """
        self.counters.subtract({name: count for name, count in last.counters.items() if name in self.counters})
        for stream in last.streams:
            key = stream.component, stream.stream
            self.streams[key] = minus(self.streams[key], stream)
        for edge in last.edges:
            where = edge.source, edge.stream, edge.target
            self.edges[where] = minus(self.edges[where], edge)
        newer = {count.task: count for count in beat.tasks}
        for count in last.tasks:
            now = newer.get(count.task)
            if now is not None and all(getattr(now, name) >= getattr(count, name) for name in NUMBERS):
                self.tasks[count.task] = minus(self.tasks[count.task], count)


def streams_with(sums: dict[Stream, StreamCount], beat: WorkerHeartbeat) -> dict[Stream, StreamCount]:
    """`sums` plus the streams of `beat`."""
    found = dict(sums)
    for stream in beat.streams:
        key = stream.component, stream.stream
        found[key] = plus(found.get(key), stream)
    return found


def edges_with(sums: dict[Edge, EdgeCount], beat: WorkerHeartbeat) -> dict[Edge, EdgeCount]:
    """`sums` plus the subscriptions of `beat`."""
    found = dict(sums)
    for edge in beat.edges:
        key = edge.source, edge.stream, edge.target
        found[key] = plus(found.get(key), edge)
    return found
