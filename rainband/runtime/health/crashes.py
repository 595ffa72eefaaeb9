"""Finds the worker that keeps crashing, and the error that ends it. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from rainband.records.heartbeats import ErrorRecord, WorkerHeartbeat, WorkerState
from rainband.records.statistics import Statistics

CRASHES_MIN = 2  # restarts of a worker that is down again


def find_crashing_worker(now: Statistics) -> WorkerHeartbeat | None:
    """Return a worker that has been restarted more than once, and is down again."""
    down = [w for w in now.workers if w.note and w.restarts >= CRASHES_MIN and w.state is not WorkerState.RUNNING]
    down = [worker for worker in down if not worker.loading or worker.failures >= CRASHES_MIN]
    return max(down, key=lambda worker: worker.restarts, default=None)


def find_fatal_error(now: Statistics, errors: Sequence[ErrorRecord]) -> ErrorRecord | None:
    """Return the record of the last crash: the exception, or else the supervisor's report of how the process ended."""
    fatal = [error for error in errors if error.is_fatal]
    if worker := find_crashing_worker(now):
        fatal = [error for error in fatal if (error.host, error.port) == (worker.host, worker.port)]
    return max(fatal, key=lambda error: error.at, default=None)
