"""Checkpoints at the fast pace in two real workers: exactly once under kills, and no growth in files or memory.

With RAINBAND_LONG=1, the test for growth runs for an hour with state in memory, and another with state on disk.
"""

from __future__ import annotations

import contextlib
import os
import sqlite3
from collections import Counter
from pathlib import Path

import pytest

from kit.chaos import PROJECT, QUICK, Arena, kill_at_once, now, wait
from kit.patience import PATIENCE
from rainband.packaging.bundle import load_topology

CLUSTER = {"supervisors": 2, "slots": 1, "settings": QUICK}
KEYS = 50
SOAK_S = 3600 if os.environ.get("RAINBAND_LONG") else 0
FILES_MAX = 80  # of one worker: its chain, the spare one, and those of the last second
GROWTH_BYTES_MAX = 8 << 20


class PacedRun:
    def __init__(self, cluster: Arena, directory: Path, budget_mb: int) -> None:
        self.cluster, self.directory = cluster, directory
        topology = load_topology(PROJECT / "paced.py", "topology", [str(directory), str(budget_mb)])
        self.running = cluster.client.submit(topology, project=PROJECT)

    def number(self) -> int:
        return max([done.number for done in self.running.checkpoints() if not done.dropped], default=0)

    def pace_s(self) -> float:
        """The slowest that a worker offers."""
        parts = [worker.part for worker in self.running.statistics().workers]
        return max([part.pace_s if part is not None else 1.0 for part in parts], default=1.0)

    def run_checkpoints(self, count: int) -> None:
        last = self.number() + count
        wait(lambda: self.number() >= last, (30 + count) * PATIENCE, self.cluster.worker_logs)

    def wait_until_fast(self) -> None:
        """Until several checkpoints in a row have followed each other well within the interval."""

        def is_fast() -> bool:
            recent = sorted(self.running.checkpoints(), key=lambda done: done.number)[-5:]
            return len(recent) == 5 and not any(done.dropped for done in recent) and recent[-1].at - recent[0].at < 2

        wait(lambda: is_fast() and self.pace_s() < 0.5, 60 * PATIENCE, self.cluster.worker_logs)

    def files(self) -> int:
        homes = [home for name in self.cluster.names[1:] for home in self.cluster.homes(name)]
        return max([len(os.listdir(home / "state")) for home in homes])

    def rss_bytes(self) -> dict[int, int]:
        pids = [*self.cluster.workers().values(), *map(self.cluster.pid, self.cluster.names)]
        pages = {pid: int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids}
        return {pid: count * os.sysconf("SC_PAGE_SIZE") for pid, count in pages.items()}

    def check_results(self) -> None:
        (self.directory / "end").touch()
        self.running.wait_drained(60 * PATIENCE)
        with contextlib.closing(sqlite3.connect(self.directory / "steps.db")) as database:
            steps = database.execute("SELECT n, total FROM steps ORDER BY n").fetchall()
        totals: Counter[int] = Counter()
        for expected, (n, total) in enumerate(steps):
            totals[expected % KEYS] += expected
            assert (n, total) == (expected, totals[expected % KEYS])
        assert len(steps) > KEYS
        self.running.kill(wait_s=0)


def test_each_row_is_written_once_whatever_is_killed(cluster: Arena, tmp_path: Path) -> None:
    run = PacedRun(cluster, tmp_path, budget_mb=1)
    run.wait_until_fast()
    kill_at_once([min(cluster.workers().values())])
    run.run_checkpoints(5)
    run.wait_until_fast()

    (tmp_path / "slow").touch()
    wait(lambda: run.pace_s() >= 0.8, 30 * PATIENCE, "a slow sink does not slow the checkpoints down")
    kill_at_once([min(cluster.workers().values())])  # the other one, probably in the middle of a write
    run.run_checkpoints(2)
    (tmp_path / "slow").unlink()
    run.wait_until_fast()

    cluster.kill("nimbus")
    cluster.start("nimbus")
    cluster.wait_supervisors(2)
    run.wait_until_fast()
    run.check_results()


@pytest.mark.parametrize("budget_mb", [0, 1] if SOAK_S else [0])
def test_files_and_memory_do_not_grow(cluster: Arena, tmp_path: Path, budget_mb: int) -> None:
    run = PacedRun(cluster, tmp_path, budget_mb)
    run.wait_until_fast()
    run.run_checkpoints(600 if SOAK_S else 10)
    before, until = run.rss_bytes(), now() + SOAK_S
    while run.number() < FILES_MAX + 10 or now() < until:
        run.run_checkpoints(10)
        assert run.files() < (2 * FILES_MAX if budget_mb else FILES_MAX)
    assert max([size - before[pid] for pid, size in run.rss_bytes().items()]) < GROWTH_BYTES_MAX
    run.check_results()
