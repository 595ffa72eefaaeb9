"""How well work is shared: between two workers, and between a fast and a slow task."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from statistics import median

from benchmarks.harness import TOPOLOGIES, Cluster, Wish, rates
from benchmarks.peers.corpus import lines_file
from benchmarks.results import Result
from benchmarks.throughput import by_size
from rainband.packaging.bundle import load_topology

WARM_UP_S = 2.0
SECONDS = 2.5
ROUNDS_MAX = 3


def compare(rounds: int) -> Result:
    """The ceiling of a word count on two workers is two separate ones, on one worker each."""
    with Cluster(slots=2) as cluster:
        pairs = [(words_per_s(cluster, [2]), words_per_s(cluster, [1, 1])) for _ in range(min(rounds, ROUNDS_MAX))]
        large = by_size(cluster, Wish(2, True, SECONDS, 1.0), "size", "blocks", [1_000_000])["sizes"][0]
        return {
            "words_per_s": round(median(two for two, _ in pairs)),
            "ceiling_words_per_s": round(median(ceiling for _, ceiling in pairs)),
            "of_the_ceiling": round(median(two / ceiling for two, ceiling in pairs), 2),
            "values_of_1_mb": {name: large[name] for name in ("mb_per_s", "cpu_s_per_gb", "rss_mb_max")},
            "shuffle_of_the_sum_of_rates": {workers: uneven_shuffle(cluster, workers) for workers in (1, 2)},
        }


def words_per_s(cluster: Cluster, workers: Sequence[int]) -> float:
    """The sum over acked word counts that run side by side, with so many workers each."""
    with contextlib.ExitStack() as stack:
        jobs = []
        for count in workers:
            arguments = [str(cluster.fresh_directory()), "yes", str(lines_file()), "each"]
            topology = load_topology(TOPOLOGIES / "words.py", "topology", arguments)
            jobs.append(stack.enter_context(cluster.running(topology, Wish(count).config)))
        time.sleep(WARM_UP_S)
        before = [job.statistics() for job in jobs]
        time.sleep(SECONDS)
        return sum(rates(first, job.statistics(), "executed")["count"] for first, job in zip(before, jobs, strict=True))


def uneven_shuffle(cluster: Cluster, workers: int) -> float:
    """The rate of two unequal tasks, as a part of what they would do if they never lacked input."""
    outcome = cluster.run("slow.py", [], Wish(workers, True, SECONDS, WARM_UP_S), function="uneven")
    tasks = [task for worker in outcome.last.workers for task in worker.tasks if task.component == "sink"]
    return round(outcome.window.executed["sink"] / sum(task.executed / task.execute_s for task in tasks), 2)
