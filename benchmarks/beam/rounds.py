"""Measures, in Beam's environment, and prints the figures as JSON: python -m benchmarks.beam.rounds ROUNDS."""

from __future__ import annotations

import gc
import json
import os
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, ProcessPoolExecutor
from contextlib import ExitStack
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from typing import Any

import apache_beam as beam
from apache_beam.runners.portability.fn_api_runner import FnApiRunner

from benchmarks.beam import jobs
from benchmarks.harness import Cluster, peak_rss_mb
from benchmarks.results import WrongCount
from rainband.beam import RainbandRunner

WORDS = 3_500_000
SIZES = {"group_by_key": 1_000_000, "fixed_windows": 200_000, "sessions": 50_000, "stateful": 100_000}
GROUPED, BUDGET_MB = 200_000, 16
PATIENCE_S = 600.0
RUNNERS = (RainbandRunner, FnApiRunner)

Job = Callable[[Any, Any], None]


def start(runner: Any, job: Job, argument: object, *flags: str) -> Any:
    p = beam.Pipeline(runner, argv=list(flags))
    job(p, argument)
    return p.run()


def check(result: Any, size: int) -> None:
    result.wait_until_finish()
    counters = result.metrics().query(beam.metrics.MetricsFilter().with_namespace("benchmark"))["counters"]
    if (counted := sum(counter.committed for counter in counters)) != size:
        raise WrongCount(f"{counted} elements were counted, not {size}")


def cpu_s(runner: Callable[[], Any], job: Job, argument: object, size: int) -> float:
    gc.collect()
    began = time.process_time()
    check(start(runner(), job, argument), size)
    return time.process_time() - began


def join_pool(core: int) -> None:
    """Both runners share one core at the same time. So a shared machine, whose speed varies, slows them equally."""
    os.sched_setaffinity(0, {core})
    for runner in RUNNERS:  # their first runs import much
        cpu_s(runner, jobs.group_by_key, 100, 100)


def on_cluster(cluster: Cluster, job: Job, argument: object, size: int, *flags: str) -> tuple[float, float]:
    """The seconds from when its workers run until it has ended, and the peak memory of a worker in MB."""
    result = start(RainbandRunner(), job, argument, f"--rainband_nimbus={cluster.daemons.address}", *flags)
    result.running.wait_running(PATIENCE_S)
    began = time.monotonic()
    worker = result.running.wait_drained(PATIENCE_S).workers[0]
    found = time.monotonic() - began, peak_rss_mb(worker.pid)
    check(result, size)
    return found


def one_round(folders: list[Path], pools: list[Executor]) -> Iterator[tuple[str, float]]:
    folder = folders[0]
    for name, size in {"word_count": WORDS, **SIZES}.items():
        runs = [
            pool.submit(cpu_s, runner, getattr(jobs, name), size if name in SIZES else own_folder, size)
            for pool, runner, own_folder in zip(pools, RUNNERS, folders, strict=True)
        ]
        own, beams = (run.result() for run in runs)
        yield from {f"{name}_cpu_s": own, f"{name}_cpu_of_fn_api_runner": own / beams}.items()
    with Cluster(slots=2) as cluster:
        one, two = (on_cluster(cluster, jobs.word_count, folder, WORDS, f"--rainband_workers={n}")[0] for n in (1, 2))
        yield from {"one_worker_words_per_s": WORDS / one, "two_workers_rate_of_one": one / two}.items()
        budget = f"--rainband_config=topology.state.memory.mb={BUDGET_MB}"
        small, large = (on_cluster(cluster, jobs.large_groups, n, n, budget)[1] for n in (GROUPED, 10 * GROUPED))
        yield from {"group_by_key_peak_mb": small, "group_by_key_peak_at_ten_times": large / small}.items()


def main(rounds: int) -> None:
    figures = defaultdict(list)
    with ExitStack() as stack:
        folders = [Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rainband-bench-"))) for _ in RUNNERS]
        for folder in folders:
            jobs.write_text(folder, WORDS)
        core, fork = min(os.sched_getaffinity(0)), get_context("fork")
        pools: list[Executor] = [stack.enter_context(ProcessPoolExecutor(1, fork, join_pool, (core,))) for _ in RUNNERS]
        for _ in range(rounds):
            for name, figure in one_round(folders, pools):
                figures[name].append(figure)
    print(json.dumps({name: round(median(found), 2) for name, found in figures.items()} | {"beam": beam.__version__}))


if __name__ == "__main__":
    main(int(sys.argv[1]))
