"""The history of topologies, as points in time that are stored for a day."""

from __future__ import annotations

from rainband.records.heartbeats import EdgeCount, StreamCount, TaskCount, WorkerHeartbeat
from rainband.records.placement import Slot
from rainband.records.record import Record
from rainband.records.statistics import Latency


class ComponentPoint(Record, frozen=True):
    """One component during the time of a HistoryPoint. Its fields mean the same as there."""

    emitted: int = 0
    executed: int = 0
    failed: int = 0
    errors: int = 0
    queued: int = 0
    busy: float = 0.0
    blocked: float = 0.0
    p50_s: float = 0.0
    p99_s: float = 0.0


class HistoryPoint(Record, frozen=True):
    """What a topology did in the `seconds` up to `at` (wall time).

    `pending`, `lag` and `queued` are the values at the end. `latency_buckets` is the histogram of complete latencies
    (see rainband/metrics/histogram.py). If several points were joined, a p99 is the highest of theirs.
    `deployed_at` is set if a new version was submitted in that time.
    """

    at: float
    seconds: float = 0.0
    emitted: int = 0
    acked: int = 0
    failed: int = 0
    dead_letters: int = 0
    lost: int = 0
    errors: int = 0
    pending: int = 0
    lag: int | None = None
    latency: Latency = Latency()
    latency_buckets: dict[int, int] = {}
    components: dict[str, ComponentPoint] = {}
    late: int = 0
    deployed_at: float | None = None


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
