"""Strikes one fault after the other, and finds the longest time without a new result for each of three sources.

    python -m benchmarks failover [--only host,leader] [--rounds 1]

The figures are those of the worst source, and for the stateless job also of the other two.
"""

from __future__ import annotations

import json
import resource
import signal
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from itertools import pairwise
from pathlib import Path
from statistics import median

from benchmarks.failover.cluster import HOSTS, WAIT_S, Cluster
from benchmarks.harness import TOPOLOGIES
from benchmarks.results import Result, WrongCount
from kit.chaos import wait
from kit.zookeeper import ensemble

VICTIM = HOSTS[-1]
SOURCES = range(len(HOSTS))
IN_FLIGHT_S = 3.0  # results that come this soon after a fault may be from before it


class Job:
    """Submits a topology, and reads its results as a database would that skips repeated batches."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.name = name
        self._path = cluster.folder / f"{name}.results"
        self._path.touch()
        self._offset = 0
        self._batches: set[str] = set()
        self._arrivals: list[dict[int, float]] = [{} for _ in SOURCES]  # when each row first had a result
        cluster.run("submit", str(TOPOLOGIES / "failover.py"), "--", name, str(cluster.folder))

    def _read(self) -> None:
        with open(self._path, "rb") as file:
            file.seek(self._offset)
            *lines, _ = file.read().split(b"\n")
        self._offset += sum([len(line) + 1 for line in lines])
        for at, batch, rows in map(json.loads, lines):
            if batch in self._batches:
                continue
            for source, n, count in rows:
                arrivals = self._arrivals[source]
                if batch is not None and (n in arrivals or count != len(arrivals) + 1):
                    raise WrongCount(f"row {n} of source {source} has count {count}, after {len(arrivals)} rows")
                arrivals.setdefault(n, at)
            if batch is not None:
                self._batches.add(batch)

    def has_recovered(self, after: float) -> bool:
        """Whether each source has a result later than `after`, and no row before that one is missing."""
        self._read()
        for arrivals in self._arrivals:
            complete = next(n for n in range(len(arrivals) + 1) if n not in arrivals)
            if arrivals.get(complete - 1, 0.0) <= after:
                return False
        return True

    def pauses_s(self, since: float) -> list[float]:
        times = [sorted([since, *[at for at in arrivals.values() if at > since]]) for arrivals in self._arrivals]
        return [max([later - earlier for earlier, later in pairwise(own)]) for own in times]


def await_recovery(jobs: list[Job]) -> None:
    after = time.monotonic() + IN_FLIGHT_S
    wait(lambda: all(job.has_recovered(after) for job in jobs), WAIT_S)


def kill_workers(cluster: Cluster) -> None:
    cluster.signal_workers(VICTIM, signal.SIGKILL)


def freeze_workers(cluster: Cluster) -> None:
    cluster.signal_workers(VICTIM, signal.SIGSTOP)


def restart_supervisor(cluster: Cluster) -> None:
    cluster.kill(VICTIM)
    cluster.start_missing()


def kill_leader(cluster: Cluster) -> None:
    cluster.kill(cluster.leader())


def kill_host(cluster: Cluster) -> None:
    cluster.kill(VICTIM)
    kill_workers(cluster)


def kill_host_and_leader(cluster: Cluster) -> None:
    kill_leader(cluster)
    kill_host(cluster)


def silence_host(cluster: Cluster) -> None:
    cluster.kill(VICTIM)
    freeze_workers(cluster)


def break_host(cluster: Cluster) -> None:
    (cluster.folder / f"broken-{VICTIM}").touch()
    kill_workers(cluster)


def fail_writes(cluster: Cluster) -> None:
    """The stateless job is left alone, because it writes nothing but its results."""
    for worker in cluster.workers(VICTIM):
        if worker.status() != "zombie" and "exactly_once" in " ".join(worker.cmdline()):
            worker.rlimit(resource.RLIMIT_FSIZE, (0, 0))


FAULTS: dict[str, Callable[[Cluster], None]] = {
    "worker": kill_workers,
    "frozen_worker": freeze_workers,
    "supervisor": restart_supervisor,
    "leader": kill_leader,
    "host": kill_host,
    "host_and_leader": kill_host_and_leader,
    "silent_host": silence_host,
    "bad_host": break_host,
    "failed_writes": fail_writes,
}


def repair(cluster: Cluster, jobs: list[Job], last_fault: str) -> None:
    """Give each job one worker on each host again."""
    if last_fault in ("bad_host", "failed_writes"):
        (cluster.folder / f"broken-{VICTIM}").unlink(missing_ok=True)
        cluster.kill(VICTIM)  # a restart ends the time for which it is avoided
    if VICTIM not in cluster.daemons:
        kill_workers(cluster)
    cluster.start_missing()
    await_recovery(jobs)
    if last_fault not in ("", "worker", "frozen_worker", "supervisor", "leader"):
        for job in jobs:
            cluster.run("rebalance", job.name)
        await_recovery(jobs)


def compare(rounds: int, only: str = "") -> Result:
    faults = [(name, FAULTS[name]) for name in (only.split(",") if only else FAULTS)]
    figures: defaultdict[str, list[float]] = defaultdict(list)
    with (
        tempfile.TemporaryDirectory() as folder,
        ensemble(Path(folder), more=["tickTime=2000"]) as zookeeper,
        closing(Cluster(Path(folder), zookeeper.url())) as cluster,
    ):
        cluster.start_missing()
        stateless, exactly_once = jobs = [Job(cluster, name) for name in ("stateless", "exactly_once")]
        last_fault = ""
        for name, strike in faults * rounds:
            repair(cluster, jobs, last_fault)
            began, last_fault = time.monotonic(), name
            strike(cluster)
            await_recovery(jobs)
            figures[f"{name}_exactly_once_s"].append(max(exactly_once.pauses_s(began)))
            figures[f"{name}_stateless_s"].append(max(stateless.pauses_s(began)))
            figures[f"{name}_stateless_others_s"].append(sorted(stateless.pauses_s(began))[-2])
    return {name: round(median(found), 1) for name, found in figures.items()}
