"""What further workers cost and bring: CPU per word on 1 to 8 of them, and the rate of two against their ceiling."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from statistics import median

from benchmarks.harness import Cluster, Wish
from benchmarks.results import Result
from benchmarks.throughput import chain, word_count

WORKERS = (1, 2, 4, 8)
WARM_UP_S = 1.5
SECONDS = 2.5

Job = Callable[[Cluster, Wish], Result]


def compare(rounds: int) -> Result:
    """Medians of interleaved rounds. The ceiling of two workers is two separate topologies, on one worker each."""
    figures: dict[str, list[float]] = defaultdict(list)
    for _ in range(rounds):
        costs = {n: run(partial(word_count, spouts=n, bolts=n), n)["cpu_s_per_million"] for n in WORKERS}
        chains = side_by_side(chain)
        found = {
            **{f"ns_per_word_{n}": 1000 * cost for n, cost in costs.items()},
            **{f"cpu_{n}": cost / costs[1] for n, cost in costs.items()},
            "words_of_the_ceiling": rate(word_count, 2) / side_by_side(word_count),
            "chain_of_one_worker": rate(chain, 2) / rate(chain, 1),
            "chains_of_the_ceiling": rate(partial(chain, tasks=2), 2) / chains,
            "uneven_of_the_sum": run(uneven_shuffle, 2)["of_the_sum"],
        }
        for name, value in found.items():
            figures[name].append(round(value, 3))
    return {**{name: median(values) for name, values in figures.items()}, "rounds": figures}


def run(job: Job, workers: int) -> Result:
    with Cluster(slots=workers) as cluster:
        return job(cluster, Wish(workers, True, SECONDS, WARM_UP_S))


def rate(job: Job, workers: int) -> float:
    return float(run(job, workers)["tuples_per_s"])


def side_by_side(job: Job) -> float:
    with ProcessPoolExecutor(2, get_context("fork")) as pool:
        return sum(pool.map(rate, [job, job], [1, 1]))


def uneven_shuffle(cluster: Cluster, wish: Wish) -> Result:
    """The rate of two unequal tasks, as a part of what they would do if they never lacked input."""
    outcome = cluster.run("slow.py", [], wish, function="uneven")
    tasks = [task for worker in outcome.last.workers for task in worker.tasks if task.component == "sink"]
    return {"of_the_sum": outcome.window.executed["sink"] / sum(task.executed / task.execute_s for task in tasks)}
