"""The recent activity of a worker: the difference between its newest report and one from some seconds before. Pure."""

from __future__ import annotations

from rainband.nimbus.reporting.report_sums import minus
from rainband.records.heartbeats import EdgeCount, TaskCount, WorkerHeartbeat
from rainband.runtime.health.trends import WorkerTrends

MARK_S = 5.0


class RecentReports:
    """Keeps two earlier reports of a worker process, at least MARK_S apart, so that rates cover the last 5 to 10
    seconds.

    Workers report sums since their start and the time since then, so no other clock is needed.
    """

    def __init__(self, beat: WorkerHeartbeat) -> None:
        self.older = beat
        self.newer = beat
        self.newest = beat
        self.trends = WorkerTrends(beat)

    def hear(self, beat: WorkerHeartbeat) -> None:
        """Add the next report of the same process."""
        if beat.uptime_s >= self.newer.uptime_s + MARK_S:
            self.older, self.newer = self.newer, beat
        self.newest = beat
        self.trends.hear(beat)

    def stand_still(self) -> None:
        """The worker has stopped reporting, so what it did before is no longer recent."""
        self.older = self.newer = self.newest

    @property
    def seconds(self) -> float:
        """The length of the time that `tasks` and `edges` cover."""
        return self.newest.uptime_s - self.older.uptime_s

    def tasks(self) -> list[TaskCount]:
        """The counts of each task in that time."""
        before = {count.task: count for count in self.older.tasks}
        return [minus(count, before.get(count.task)) for count in self.newest.tasks]

    def edges(self) -> list[EdgeCount]:
        """The tuples sent on each subscription in that time."""
        before = {(edge.source, edge.stream, edge.target): edge for edge in self.older.edges}
        return [minus(edge, before.get((edge.source, edge.stream, edge.target))) for edge in self.newest.edges]
