"""The history of topologies, as points in time that are stored for a day."""

from __future__ import annotations

from rainband.records.heartbeats import EdgeCount, StreamCount, TaskCount, WorkerHeartbeat
from rainband.records.placement import Slot
from rainband.records.record import Record
from rainband.records.statistics import Latency


class ComponentPoint(Record, frozen=True):
    """The metrics of one component during the period of a `HistoryPoint`."""

    emitted: int = 0
    executed: int = 0
    failed: int = 0
    errors: int = 0
    queued: int = 0
    busy: float = 0.0
    """The fraction of time spent in user code."""
    blocked: float = 0.0
    """The fraction of time held back by back-pressure or the pending limit."""
    p50_s: float = 0.0
    """The median of its latency."""
    p99_s: float = 0.0
    """The 99th percentile of its latency."""


class WorkersPoint(Record, frozen=True):
    """The memory and CPU of a topology's workers at the end of a `HistoryPoint`.

    Where several points were merged into one, memory is the highest of theirs, and CPU is their mean.
    """

    rss_bytes: int = 0
    """The resident memory of all workers."""
    rss_bytes_max: int = 0
    """The resident memory of the largest worker."""
    cpu: float = 0.0
    """The number of cores that all workers use."""
    cpu_max: float = 0.0
    """The number of cores that the busiest worker uses."""


class HistoryPoint(Record, frozen=True):
    """The metrics of a topology during one period of its history. Counts cover only that period.

    Where several points were merged into one, a 99th percentile is the highest of theirs.
    """

    at: float
    """The end of the period, in seconds since 1970."""
    seconds: float = 0.0
    """The length of the period."""
    emitted: int = 0
    """Tracked rows that the spouts emitted."""
    acked: int = 0
    """Rows whose whole tuple tree was acked."""
    failed: int = 0
    """Rows whose tuple tree failed or timed out."""
    dead_letters: int = 0
    """Rows that were dead-lettered."""
    lost: int = 0
    """Rows that were pending when their spout died, and that it does not reread."""
    errors: int = 0
    """Errors in user code."""
    pending: int = 0
    """Rows that were neither acked nor failed at the end of the period."""
    lag: int | None = None
    """Rows waiting in the sources at the end of the period, if known."""
    latency: Latency = Latency()
    """The latency from emit to the last ack."""
    latency_buckets: dict[int, int] = {}
    """The histogram behind `latency`, as counts by bucket."""
    components: dict[str, ComponentPoint] = {}
    """The metrics of each component, by name."""
    late: int = 0
    """Rows that arrived too late."""
    deployed_at: float | None = None
    """When a new version was submitted, if that happened in this period."""
    workers: WorkersPoint | None = None
    """The memory and CPU of its workers, if known."""
    untracked: int = 0
    """Rows that the spouts emitted without tracking them."""


class History(Record, frozen=True, tag="history"):
    """Points in order of time. There are none for times when Nimbus did not lead or the topology did not run."""

    points: tuple[HistoryPoint, ...] = ()


class SavedTotals(Record, frozen=True):
    """What a restarted Nimbus needs to count on: the sums of workers that have ended, and the reports of the others.

    `seeking` are the spout tasks that read their rows again after a restart.
    """

    tasks: tuple[TaskCount, ...] = ()
    streams: tuple[StreamCount, ...] = ()
    edges: tuple[EdgeCount, ...] = ()
    beats: tuple[tuple[Slot, WorkerHeartbeat], ...] = ()
    seeking: tuple[int, ...] = ()
