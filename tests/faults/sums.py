"""A topology with state for long runs: its sums must equal the truth, and its state files must stay few and small."""

from __future__ import annotations

import contextlib
import sqlite3
from pathlib import Path
from typing import Any

from kit.chaos import PROJECT, Arena, imported
from rainband.errors import RainbandError
from rainband.records.heartbeats import WorkerHeartbeat


def newest_batch(database: Path) -> int:
    """The number of the newest batch that a SqlSink has written, or 0 before the first."""
    try:
        with contextlib.closing(sqlite3.connect(f"{database.as_uri()}?mode=ro", uri=True)) as opened:
            return int(opened.execute("SELECT max(number) FROM rainband_batches").fetchone()[0] or 0)
    except sqlite3.OperationalError:
        return 0  # there is no table yet


class SumsCase:
    """The topology of project/sums.py, which emits `rows` numbers and ends."""

    def __init__(self, arena: Arena, name: str, rows: int, rate: float, keys: int = 1000) -> None:
        self.arena = arena
        self.name = name
        self.rows = rows
        self.keys = keys
        self.database = arena.directory / f"{name}.db"
        with imported(PROJECT, "sums") as module:
            topology = module.topology(name, f"sqlite:///{self.database}", rows, keys, rate)
            self.running = arena.client.submit(topology, project=PROJECT)
        self.running.wait_running(30)
        self.id = self.running.statistics().topology_id
        self.files: list[tuple[int, int]] = []

    def workers(self) -> list[WorkerHeartbeat]:
        with contextlib.suppress(RainbandError):
            return [worker for worker in self.running.statistics().workers if worker.state == "RUNNING"]
        return []

    def look(self) -> None:
        """Note how many state files there are, and their size."""
        sizes = []
        for supervisor in self.arena.names[1:]:
            for path in self.arena.topologies(supervisor).glob(f"{self.id}/state/*"):
                with contextlib.suppress(OSError):
                    sizes.append(path.stat().st_size)
        self.files.append((len(sizes), sum(sizes)))

    def verdict(self) -> dict[str, Any]:
        """Wait for the last row. Then compare the table with a plain loop."""
        self.running.wait_drained(300)
        numbers = {key: range(key, self.rows, self.keys) for key in range(min(self.keys, self.rows))}
        truth = {key: (len(own), sum(own)) for key, own in numbers.items()}
        with contextlib.closing(sqlite3.connect(self.database)) as database:
            found = {key: (count, total) for key, count, total in database.execute("SELECT * FROM sums")}
        self.running.kill(wait_s=0, drop_state=True)
        half = len(self.files) // 2
        early, late = self.files[:half] or [(0, 0)], self.files[half:] or [(0, 0)]
        return {
            "rows": self.rows,
            "equal": found == truth,
            "wrong_keys": sum(found.get(key) != sums for key, sums in truth.items()),
            "state_files_max": [max(count for count, _ in early), max(count for count, _ in late)],
            "state_bytes_max": [max(size for _, size in early), max(size for _, size in late)],
        }
