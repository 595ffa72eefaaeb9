"""IcebergSink, with a catalog in SQLite."""

from __future__ import annotations

from functools import partial
from tempfile import TemporaryDirectory
from typing import Any

from pyiceberg.catalog import load_catalog

from benchmarks.stores import ageing, lakes
from rainband.sinks import IcebergSink


def measure(rounds: int) -> dict[str, Any]:
    def append(name: str, rows: Any) -> None:
        catalog.create_table_if_not_exists(f"default.{name}", rows.schema).append(rows)

    def files(name: str) -> dict[str, int]:
        tasks = catalog.load_table(f"default.{name}").scan().plan_files()
        return {task.file.file_path: task.file.record_count for task in tasks}

    with TemporaryDirectory() as home, load_catalog("default", uri=f"sqlite:///{home}/db", warehouse=home) as catalog:
        catalog.create_namespace("default")
        sink = partial(IcebergSink, url=f"sqlite:///{home}/db", warehouse=home)
        return lakes.measure(sink, append, files, rounds)


def measure_ageing(commits: int = ageing.LATE) -> dict[str, Any]:
    def maintain(name: str) -> None:
        table = catalog.load_table(f"default.{name}")
        older_than_an_hour = [snapshot.snapshot_id for snapshot in table.snapshots()[: -ageing.HOUR]]
        table.maintenance.expire_snapshots().by_ids(older_than_an_hour).commit()

    with TemporaryDirectory() as home, load_catalog("default", uri=f"sqlite:///{home}/db", warehouse=home) as catalog:
        return ageing.measure(partial(IcebergSink, url=f"sqlite:///{home}/db", warehouse=home), maintain, commits)
