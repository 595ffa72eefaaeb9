"""The job of `moving_state` with 20 million keys, through kills, ten deploys and a rescaling: its gaps and its disk."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median

from benchmarks.harness import Cluster
from benchmarks.moving_state import PATIENCE_S, TASKS, Job
from benchmarks.results import Result, WrongCount

DEPLOYS = 10
LOOK_S = 0.5


def disk_mb(directory: Path) -> int:
    """A file with several links counts once."""
    blocks: dict[int, int] = {}
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                found = os.lstat(os.path.join(folder, name))
                blocks[found.st_ino] = found.st_blocks
    return round(sum(blocks.values()) * 512 / 1e6)


@contextlib.contextmanager
def sampling(directory: Path) -> Iterator[list[int]]:
    """The sizes that the directory has had so far."""
    sizes, done = [disk_mb(directory)], threading.Event()

    def sample() -> None:
        while not done.wait(LOOK_S):
            sizes.append(disk_mb(directory))

    threading.Thread(target=sample, daemon=True).start()
    try:
        yield sizes
    finally:
        done.set()


def compare(rounds: int, keys: int = 20_000_000, budget_mb: int = 256) -> Result:
    """`rounds` is the number of kills."""
    with Cluster(slots=TASKS + 1, supervisors=2) as cluster, contextlib.ExitStack() as stack:
        job, directory = Job(stack, cluster, keys, budget_mb), cluster.daemons.state
        sizes = stack.enter_context(sampling(directory))

        def measure(name: str, act: Callable[[], object]) -> tuple[float, float, int]:
            gap_s, took_s = job.gap_during(act)
            size = disk_mb(directory)
            print(f"{name}: a gap of {gap_s:.2f} s, done in {took_s:.0f} s, {size:,} MB on disk", file=sys.stderr)
            return gap_s, took_s, size

        deploys = [measure("deploy", lambda: job.deploy(TASKS)) for _ in range(DEPLOYS)]
        peak_mb = max(sizes)
        rescaling = measure(
            "rescaling",
            lambda: job.running.rebalance(workers=TASKS + 1, parallelism={"count": TASKS + 1}, timeout_s=PATIENCE_S),
        )
        kills = [measure("kill", job.kill_worker) for _ in range(rounds)]
        job.check()
        state = job.running.statistics().components["count"].state
        if state is None or state.keys != keys:
            raise WrongCount(f"the state is {state}, but should have {keys} keys")
    deploy_gap_s, kill_gap_s = median(gap for gap, _, _ in deploys), median(gap for gap, _, _ in kills)
    return {
        "million_keys": keys / 1e6,
        "budget_mb": budget_mb,
        "deploy_gap_s": round(deploy_gap_s, 2),
        "longest_deploy_gap_s": round(max(gap for gap, _, _ in deploys), 2),
        "deploy_s": round(median(took for _, took, _ in deploys), 1),
        "rescaling_gap_s": round(rescaling[0], 2),
        "rescaling_s": round(rescaling[1], 1),
        "kill_gap_s": round(kill_gap_s, 2),
        "disk_mb": [sizes[0], *[size for _, _, size in deploys]],
        "peak_disk_mb": peak_mb,
    }
