"""The CPU time per row with `topology.spout.ack = "processed"`, against the default, on one worker and on two."""

from __future__ import annotations

from statistics import median

from benchmarks.harness import DRAIN_S, READY_S, TOPOLOGIES, Cluster
from benchmarks.peers.processes import cpu_seconds
from benchmarks.results import WrongCount
from rainband.packaging.bundle import load_topology

ROWS = 200_000
MODES = ("saved", "processed")
WORKERS = {"one": 1, "two": 2}


def run(cluster: Cluster, mode: str, workers: int, rows: int) -> float:
    """Return the workers' CPU microseconds per row."""
    topology = load_topology(TOPOLOGIES / "acked.py", "topology", [mode, str(workers), str(rows)])
    running = cluster.client.submit(topology, name=cluster.fresh_directory().name, active=False)
    try:
        ready = running.wait_until(lambda now: now.workers_running == workers, READY_S)
        pids = [worker.pid for worker in ready.workers]
        before = cpu_seconds(pids)
        running.activate()
        statistics = running.wait_drained(DRAIN_S)
        if (statistics.acked, statistics.components["discard"].executed) != (rows, rows):
            raise WrongCount(f"{mode}: not all {rows} rows were written and acked once")
        return round((cpu_seconds(pids) - before) / rows * 1e6, 2)
    finally:
        running.kill(wait_s=0)


def compare(rounds: int, rows: int = ROWS) -> dict[str, object]:
    results: dict[str, object] = {}
    with Cluster(slots=4) as cluster:
        for name, workers in WORKERS.items():
            costs: dict[str, list[float]] = {mode: [] for mode in MODES}
            for mode in MODES * rounds:
                costs[mode].append(run(cluster, mode, workers, rows))
            results[name] = {mode: {"us": median(us), "min": min(us), "max": max(us)} for mode, us in costs.items()}
    return results
