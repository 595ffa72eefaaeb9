"""What a short checkpoint interval gains and costs: the delay of a sink's rows, the CPU time, and the number of files.

One worker counts 1,000 rows per second. Its state is in memory, and has values of 100 bytes.
"""

from __future__ import annotations

import os
import time
from statistics import median, quantiles

from benchmarks.harness import TOPOLOGIES, Cluster, wait_until
from benchmarks.peers.processes import cpu_seconds
from benchmarks.results import Result, WrongCount
from rainband.packaging.bundle import load_topology

INTERVALS_S = {"default": 1.0, "short": 0.1}
WARM_UP_S = 1.0
SECONDS = 4.0
PATIENCE_S = 120.0


def measure(cluster: Cluster, keys: int, interval_s: float) -> dict[str, float]:
    path = cluster.fresh_directory() / "delays"
    topology = load_topology(TOPOLOGIES / "intervals.py", "topology", [str(keys), str(path)])

    def daemons_and_worker_s() -> float:
        return cpu_seconds([os.getpid()], descendants=True) - cpu_seconds([os.getpid()])

    with cluster.running(topology, {"topology.checkpoint.interval.secs": interval_s}) as running:
        wait_until(path.exists, PATIENCE_S, "the sink wrote nothing")
        time.sleep(WARM_UP_S)
        skipped, cpu_s = path.read_text().count("\n"), daemons_and_worker_s()
        time.sleep(SECONDS)
        cores = (daemons_and_worker_s() - cpu_s) / SECONDS
        lines = [line.split() for line in path.read_text().split("\n")[:-1]]
        part = running.statistics().workers[0].part
    for expected, (row, count, _) in enumerate(lines, keys):
        if (int(row), int(count)) != (expected, expected // keys + 1):
            raise WrongCount(f"row {row} with the count {count} was written in place of row {expected}")
    delays_ms = [1000 * float(line[2]) for line in lines[skipped:]]
    return {
        "delay_ms": median(delays_ms),
        "delay_p99_ms": quantiles(delays_ms, n=100)[-1],
        "percent_of_a_core": 100 * cores,
        "files": len(part.files) if part else 0,
    }


def compare(rounds: int, keys: int = 200_000) -> Result:
    with Cluster(slots=1) as cluster:
        found = [{name: measure(cluster, keys, each) for name, each in INTERVALS_S.items()} for _ in range(rounds)]
    result: Result = {"keys": keys}
    for name, figures in found[0].items():
        result |= {f"{name}_{figure}": round(median(one[name][figure] for one in found), 1) for figure in figures}
    return result
