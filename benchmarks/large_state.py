"""State beyond memory: the worker's peak memory, the rate beside state in memory, and the time to recover."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import time
from collections import Counter
from pathlib import Path
from statistics import median

from benchmarks.harness import TOPOLOGIES, Cluster, rates
from benchmarks.results import Result, WrongCount
from benchmarks.topologies.large_state import AT_ONCE, key_of
from rainband.packaging.bundle import load_topology

WARM_UP_S = 2.0
SECONDS = 3.0
ROUNDS_MAX = 3
PATIENCE_S = 3600.0


class Job:
    """A running topology whose state has all its keys. It is idle between measurements."""

    def __init__(self, stack: contextlib.ExitStack, cluster: Cluster, keys: int, budget_mb: int | None) -> None:
        self.cluster, self.keys, self.gate = cluster, keys, cluster.fresh_directory() / "gate"
        topology = load_topology(TOPOLOGIES / "large_state.py", "topology", [str(keys), str(self.gate)])
        self.topology = topology.with_config({"topology.state.memory.mb": budget_mb})
        self.running = stack.enter_context(cluster.running(self.topology, {}))
        self.running.wait_until(lambda now: now.acked >= keys + keys // AT_ONCE, PATIENCE_S)
        self.peak_mb = 0

    @property
    def pid(self) -> int:
        return self.running.statistics().workers[0].pid

    def note_peak(self) -> None:
        found = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{self.pid}/status").read_text())
        self.peak_mb = max(self.peak_mb, int(found[0]) * 1024 // 1_000_000)

    def start(self) -> None:
        self.gate.touch()
        time.sleep(WARM_UP_S)

    def stop(self) -> None:
        self.gate.unlink()
        self.running.wait_until(lambda now: not now.pending and now.workers[0].idle, PATIENCE_S)
        self.note_peak()

    def rate(self) -> float:
        self.start()
        before = self.running.statistics()
        time.sleep(SECONDS)
        found = rates(before, self.running.statistics(), "executed")["count"]
        self.stop()
        return found

    def first_result_s(self) -> float:
        """From `kill -9` under load until the next worker has completed a checkpoint with new rows."""
        self.start()
        self.note_peak()
        killed, began = self.pid, time.monotonic()
        os.kill(killed, signal.SIGKILL)
        self.running.wait_until(lambda now: any(w.pid != killed and w.part for w in now.workers), PATIENCE_S)
        took_s = time.monotonic() - began
        self.stop()
        return took_s

    def replace_s(self) -> float:
        """A savepoint, and a start from it."""
        began = time.monotonic()
        self.cluster.client.submit(self.topology, name=self.running.name, replace=True)
        self.running.wait_until(lambda _: self.running.checkpoints(), PATIENCE_S)
        self.note_peak()
        return time.monotonic() - began

    def check_counts(self) -> None:
        def count(key: int) -> int:
            return int(self.running.state("count", key)["count"])

        rows = range(self.keys, count(-1) * AT_ONCE)
        expected = Counter(key_of(row, self.keys) for row in rows)
        for key in [0, *(key_of(row, self.keys) for row in rows[:: len(rows) // 20])]:
            if count(key) != 1 + expected[key]:
                raise WrongCount(f"key {key} was counted {count(key)} times, not {1 + expected[key]}")


def compare(rounds: int, keys: int = 500_000, budget_mb: int = 32) -> Result:
    """The comparison in memory needs about 400 bytes per key."""
    with Cluster(slots=3) as cluster, contextlib.ExitStack() as stack:
        disk, memory = Job(stack, cluster, keys, budget_mb), Job(stack, cluster, keys, None)
        pairs = [(disk.rate(), memory.rate()) for _ in range(min(rounds, ROUNDS_MAX))]
        recovery_s, of_a_tenth_s = disk.first_result_s(), Job(stack, cluster, keys // 10, budget_mb).first_result_s()
        replace_s = disk.replace_s()
        disk.check_counts()
        return {
            "keys": keys,
            "budget_mb": budget_mb,
            "peak_mb": disk.peak_mb,
            "peak_mb_in_memory": memory.peak_mb,
            "rows_per_s": round(median(on_disk for on_disk, _ in pairs)),
            "of_the_rate_in_memory": round(median(on_disk / in_memory for on_disk, in_memory in pairs), 2),
            "first_result_after_kill_s": round(recovery_s, 2),
            "of_the_time_with_a_tenth": round(recovery_s / of_a_tenth_s, 2),
            "replace_s": round(replace_s, 1),
        }
