"""Measures the CPU time that a topology needs for a finite backlog, and counts the checkpoints that it covers."""

from __future__ import annotations

from dataclasses import dataclass

from benchmarks.harness import READY_S, Cluster, count_checkpoints
from benchmarks.peers.processes import cpu_seconds
from rainband import Topology
from rainband.client.client import Running

# Sinks write, and state is saved, once per checkpoint. A shorter run leaves out much of that cost.
CHECKPOINTS_MIN = 5
END_S = 600.0


@dataclass(frozen=True)
class Cost:
    """The CPU time of one run. Checkpoints are counted only for rainband."""

    cpu_s: float
    checkpoints: int | None = None


def measure_backlog(running: Running) -> Cost:
    """Activate a topology that was submitted inactive, and measure its workers until it is drained."""
    ready = running.wait_running(READY_S)
    pids = [worker.pid for worker in ready.workers]
    before_s = cpu_seconds(pids)
    running.activate()
    drained = running.wait_drained(END_S)
    return Cost(cpu_seconds(pids) - before_s, count_checkpoints(drained) - count_checkpoints(ready))


def run_topology(cluster: Cluster, topology: Topology, name: str) -> Cost:
    running = cluster.client.submit(topology, name=name, active=False)
    try:
        return measure_backlog(running)
    finally:
        running.kill(wait_s=0, drop_state=True)
