"""How long deploys, kills, rebalances and a lost host delay results, and how many processes hold a model meanwhile."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psutil

from benchmarks.harness import READY_S, TOPOLOGIES, Cluster, Wish, wait_until
from benchmarks.results import Result, WrongCount, result
from benchmarks.topologies.paused import KEYS, LARGE_MB, WORKERS

KINDS = ("stateless", "stateful")
SETTLE_S = 1.0
SPARE_START_S = 3.0


class Job:
    """One job on a cluster of its own. Its code takes `load_s` to import."""

    def __init__(self, cluster: Cluster, kind: str, load_s: float, spares: str) -> None:
        self.cluster = cluster
        self.kind = kind
        self.load_s = load_s
        self.spares = spares
        self.folder = cluster.fresh_directory()
        self.code = cluster.fresh_directory()
        self.began = time.monotonic()
        self.version = 0
        self.read_bytes = 0
        self.batches: set[str] = set()
        self.rows: dict[int, tuple[int, float, float]] = {}  # by number: its count, when it was due, and its delay
        self.complete = 0  # all rows below this number have a result
        shutil.copy(TOPOLOGIES / "paused.py", self.code)
        (self.folder / "results").touch()

    def deploy(self) -> None:
        self.version += 1
        model = f"import paused\npaused.load_model({str(self.folder)!r}, {self.load_s})\nVERSION = {self.version}\n"
        (self.code / "model.py").write_text(model)
        command = [sys.executable, "-m", "rainband", "submit", str(self.code / "paused.py")]
        command += ["--nimbus", self.cluster.daemons.address, f"-ctopology.spare.workers={self.spares}"]
        if self.version > 1:
            command.append("--replace")
        command += ["--", str(self.folder), self.kind, str(self.began)]
        subprocess.run(command, env=os.environ | {"BENCHMARK_CLIENT": "1"}, stdout=subprocess.DEVNULL, check=True)

    def kill(self) -> None:
        if self.spares == "always":
            time.sleep(SPARE_START_S + self.load_s)
        pid = self.cluster.client.topology("paused").statistics().workers[-1].pid
        if not pid:
            raise WrongCount("a worker is not running")
        os.kill(pid, signal.SIGKILL)

    def add_task(self) -> None:
        self.cluster.client.topology("paused").rebalance(parallelism={"work": WORKERS + 1})

    def add_worker(self) -> None:
        self.cluster.client.topology("paused").rebalance(workers=WORKERS + 1)

    def read_results(self) -> float:
        """Read the new results. Returns the time up to which all rows have one."""
        with open(self.folder / "results", "rb") as file:
            file.seek(self.read_bytes)
            lines = [line for line in file.read().splitlines(keepends=True) if line.endswith(b"\n")]
        self.read_bytes += sum(map(len, lines))
        for batch, rows in map(json.loads, lines):
            if batch is not None and batch in self.batches:  # a database would skip it too
                continue
            self.batches.add(batch)
            for number, count, due, delay_s in rows:
                if self.kind != "stateless" and number in self.rows:
                    raise WrongCount(f"row {number} was written twice")
                self.rows.setdefault(number, (count, due, delay_s))
        while self.complete in self.rows:
            self.complete += 1
        return self.rows[self.complete - 1][1] if self.complete else self.began

    def catch_up(self) -> float:
        """Wait until results are on time again. Returns the longest delay since the last call."""
        first = self.complete
        settled_at = time.monotonic() + SETTLE_S

        def is_on_time() -> bool:
            return self.read_results() > settled_at and self.rows[self.complete - 1][2] < SETTLE_S / 4

        wait_until(is_on_time, READY_S, "the results did not catch up")
        return max(self.rows[number][2] for number in range(first, self.complete))

    def check_counts(self) -> None:
        """Raises WrongCount unless each key has counted 1, 2, 3 and so on."""
        counts = Counter((number % KEYS, count) for number, (count, _, _) in self.rows.items())
        if any(times > 1 or (count > 1 and (key, count - 1) not in counts) for (key, count), times in counts.items()):
            raise WrongCount("a key has skipped or repeated a count")


def measure_job(kind: str, load_s: float, spares: str) -> dict[str, float]:
    """The four pauses in seconds, and the peak number of copies of the model while the job has WORKERS workers."""
    figures = {}
    with Cluster(slots=2, supervisors=2) as cluster:
        job = Job(cluster, kind, load_s, spares)
        job.deploy()
        job.catch_up()
        for event in job.deploy, job.kill, job.add_task, job.add_worker:
            if event == job.add_worker:
                figures["copies"] = max(float(path.stem) for path in job.folder.glob("*.copies"))
            time.sleep(SETTLE_S / 4)
            job.read_results()  # these rows may still have waited for the previous event
            event()
            figures[f"{event.__name__}_s"] = round(job.catch_up(), 2)
        if kind == "stateful":
            job.check_counts()
    return figures


class SecondHost:
    """A supervisor with another loopback address than the cluster's own. The two keep each other's copies."""

    def __init__(self, cluster: Cluster) -> None:
        self.state: Path = cluster.fresh_directory()
        command = [sys.executable, "-m", "rainband", "supervisor", "--nimbus", cluster.daemons.address]
        command += ["--state", str(self.state), "--slots", str(WORKERS), "-c", "supervisor.host=127.0.0.2"]
        self.supervisor = psutil.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def lose(self) -> None:
        """End all its processes at once, and delete its disk."""
        if self.supervisor.poll() is not None:
            return
        self.supervisor.suspend()
        for process in [*self.supervisor.children(recursive=True), self.supervisor]:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        self.supervisor.wait()
        shutil.rmtree(self.state, ignore_errors=True)


def measure_lost_host() -> dict[str, float]:
    """The whole pause, and the part of it after Nimbus has declared the host lost, in seconds."""
    with Cluster(slots=WORKERS) as cluster, contextlib.ExitStack() as stack:
        host = SecondHost(cluster)
        stack.callback(host.lose)

        def count_hosts() -> int:
            return sum(supervisor.alive for supervisor in cluster.client.cluster().supervisors)

        def is_copied() -> bool:
            checkpoints = cluster.client.topology("paused").statistics().checkpoints
            return checkpoints is not None and checkpoints.copies == 2 and checkpoints.total_bytes > LARGE_MB * 0.9e6

        wait_until(lambda: count_hosts() == 2, READY_S, "the second host did not start")
        job = Job(cluster, "large", 0.0, "never")
        job.deploy()
        job.catch_up()
        wait_until(is_copied, READY_S, "the state was not copied")
        host.lose()
        lost_at = time.monotonic()
        wait_until(lambda: count_hosts() == 1, READY_S, "the host was not declared lost")
        declared_at = time.monotonic()
        wait_until(lambda: job.read_results() > lost_at, READY_S, "no new results came")
        resumed_at = time.monotonic()
        job.catch_up()
        job.check_counts()
    pause_s, recovery_s = resumed_at - lost_at, resumed_at - declared_at
    return {"state_mb": LARGE_MB, "pause_s": round(pause_s, 2), "recovery_s": round(recovery_s, 2)}


def pauses(cluster: Cluster, wish: Wish) -> Result:
    """Heavy code takes `wish.seconds` to import."""
    figures: dict[str, Any] = {}
    # These two mostly sleep, so they overlap. The short pauses need the machine to themselves.
    with ThreadPoolExecutor() as pool:
        jobs = {}
        for kind in KINDS:
            jobs[kind] = pool.submit(measure_job, kind, wish.seconds, "never")
            time.sleep(wish.seconds / 2)
    for kind in KINDS:
        figures[kind] = {
            "light": measure_job(kind, 0.0, "never"),
            "light_spares": measure_job(kind, 0.0, "always"),
            "heavy": jobs[kind].result(),
            "heavy_spares": measure_job(kind, wish.seconds, "always"),
        }
    figures["lost_host"] = measure_lost_host()
    return result("pauses", workers=WORKERS, acking=True, lost=0, load_s=wish.seconds, **figures)
