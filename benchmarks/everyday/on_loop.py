"""`python on_loop.py JOB FOLDER`: the job without an engine. It saves no state, and closes no windows."""

from __future__ import annotations

import sqlite3
import sys
import time
from pathlib import Path
from typing import Any

import msgspec


class Order(msgspec.Struct):
    user: str
    page: str
    cents: int
    ms: int


class Table:
    """Upserts the `changed` totals once a second. Their keys are users or words, or for windows pairs with a start."""

    def __init__(self, job: str) -> None:
        self.has_start = job == "window"
        key = "key, start" if self.has_start else "key"
        self.connection = sqlite3.connect("totals.db")
        self.connection.execute(f"CREATE TABLE totals ({key}, value, PRIMARY KEY ({key}))")
        marks = "?, ?, ?" if self.has_start else "?, ?"
        self.upsert = f"INSERT INTO totals VALUES ({marks}) ON CONFLICT DO UPDATE SET value = excluded.value"
        self.changed: dict[Any, int] = {}
        self.due_at = time.monotonic() + 1

    def write_if_due(self) -> None:
        if time.monotonic() >= self.due_at:
            self.write()

    def write(self) -> None:
        rows: Any = [(*key, value) for key, value in self.changed.items()] if self.has_start else self.changed.items()
        with self.connection:
            self.connection.executemany(self.upsert, rows)
        self.changed.clear()
        self.due_at = time.monotonic() + 1


def run(job: str, folder: str) -> None:
    table, decode = Table(job), msgspec.json.Decoder(Order).decode
    totals: dict[Any, int] = {}
    changed = table.changed
    for path in sorted(Path(folder).iterdir()):
        if job == "words":
            for line in path.read_text().splitlines():
                for word in line.split():
                    changed[word] = totals[word] = totals.get(word, 0) + 1
        else:
            for order in map(decode, path.read_bytes().splitlines()):
                key = order.user if job == "sum" else (order.user, order.ms // 60_000 * 60)
                changed[key] = totals[key] = totals.get(key, 0) + order.cents
        table.write_if_due()
    table.write()


if __name__ == "__main__":
    print(time.process_time(), flush=True)
    run(*sys.argv[1:])
    print(time.process_time())
