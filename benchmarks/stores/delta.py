"""DeltaSink."""

from __future__ import annotations

from tempfile import TemporaryDirectory
from typing import Any

import pyarrow as arrow
from deltalake import DeltaTable, write_deltalake

from benchmarks.stores import ageing, lakes
from rainband.sinks import DeltaSink


def measure(rounds: int) -> dict[str, Any]:
    def append(name: str, rows: Any) -> None:
        write_deltalake(f"{home}/{name}", rows, mode="append")

    def files(name: str) -> dict[str, int]:
        added = arrow.table(DeltaTable(f"{home}/{name}").get_add_actions())
        return dict(zip(added["path"].to_pylist(), added["num_records"].to_pylist(), strict=True))

    with TemporaryDirectory() as home:
        found = lakes.measure(lambda name, **options: DeltaSink(f"{home}/{name}", **options), append, files, rounds)
    return found


def measure_ageing(commits: int = ageing.LATE) -> dict[str, Any]:
    def maintain(name: str) -> None:
        table = DeltaTable(f"{home}/{name}")
        table.optimize.compact()
        table.vacuum(dry_run=False)

    with TemporaryDirectory() as home:
        return ageing.measure(lambda name, **options: DeltaSink(f"{home}/{name}", **options), maintain, commits)
