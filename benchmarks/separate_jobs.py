"""Two word counts that share nothing but the machine. One job on two workers cannot exceed their total rate."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from threading import Barrier

from benchmarks.harness import LONGER_S, READY_S, Cluster, Wish
from benchmarks.results import Result
from benchmarks.throughput import word_count

NAME = "word-count-separate"


def count_separately(cluster: Cluster, wish: Wish) -> Result:
    """Return the totals of two word counts. Each runs during the whole warm-up and window of the other."""
    barrier = Barrier(2, timeout=READY_S + LONGER_S)
    other_runs: list[Future[Result]] = []

    @contextmanager
    def keep_in_step() -> Iterator[None]:
        barrier.wait()
        yield
        barrier.wait()

    @contextmanager
    def start_other_job() -> Iterator[None]:
        # The first job is running by now, so the two never load their code at the same time.
        other_runs.append(pool.submit(word_count, other_cluster, wish, name=NAME, feed=keep_in_step()))
        with keep_in_step():
            yield

    with Cluster(slots=wish.workers) as other_cluster, ThreadPoolExecutor(1) as pool:
        try:
            first = word_count(cluster, wish, name=NAME, feed=start_other_job())
        except BaseException:
            barrier.abort()
            raise
        return add_results(first, other_runs[0].result())


def add_results(first: Result, second: Result) -> Result:
    """Return the result of both jobs together. Its latencies and memory are those of the first."""
    rate = first["tuples_per_s"] + second["tuples_per_s"]
    cores = first["cores_used"] + second["cores_used"]
    return first | {
        "workers": first["workers"] + second["workers"],
        "tuples_per_s": rate,
        "acked_per_s": first["acked_per_s"] + second["acked_per_s"] if first["acking"] else None,
        "cpu_s_per_million": round(cores / rate * 1e6, 3),
        "cores_used": round(cores, 2),
        "cores_used_by_others": round(max(0.0, first["cores_used_by_others"] - second["cores_used"]), 2),
        "cores_by_worker": first["cores_by_worker"] + second["cores_by_worker"],
    }
