"""Counts the words in the lines of files, and stores the counts in SQLite. They are exact, whatever is killed."""

from __future__ import annotations

import contextlib
import os
import sqlite3
import sysconfig
from collections.abc import Sequence
from pathlib import Path

from rainband import Bolt, Topology, TopologyBuilder, Tuple, aggregates
from rainband.sinks import SqlSink
from rainband.sources import FileSpout

DATABASE = "counts.db"


class Split(Bolt):
    """Splits a line into words."""

    outputs = ("word",)

    def execute(self, tup: Tuple) -> None:
        for word in tup["line"].split():
            self.emit([word])


def library_files() -> list[str]:
    """Every .py file of this Python's standard library, sorted."""
    root = Path(sysconfig.get_path("stdlib"))
    found: list[Path] = []
    for folder, inner, names in os.walk(root):
        inner[:] = [name for name in inner if name not in ("site-packages", "dist-packages")]
        found += [Path(folder, name) for name in names if name.endswith(".py")]
    return sorted(str(path) for path in found if path.is_file())


def word_count(
    directory: str, files: Sequence[str] | None = None, workers: int = 3, tasks: int | None = None
) -> Topology:
    """The demo's topology, which writes to the table `counts` of counts.db in `directory`.

    `tasks` is the parallelism of the bolts that split and count.
    """
    config = {"topology.workers": workers, "topology.checkpoint.interval.secs": 0.5}
    builder = TopologyBuilder("word-count", config=config)
    lines = FileSpout(library_files() if files is None else files, encoding="utf-8", errors="replace")
    builder.set_spout("lines", lines)
    builder.set_bolt("split", Split(), parallelism=tasks or 2).shuffle_grouping("lines")
    builder.set_bolt("count", aggregates.Count(output="n"), parallelism=tasks or 3).fields_grouping("split", ["word"])
    store = SqlSink("counts", url=f"sqlite:///{directory}/{DATABASE}", key=["word"])
    builder.set_bolt("store", store).global_grouping("count")
    return builder.create_topology()


def read_counts(directory: Path, limit: int = -1, wait_s: float = 10.0) -> list[tuple[str, int]]:
    """The `limit` most frequent words written so far (default: all), most frequent first.

    Returns nothing if there is no table yet, or if the sink keeps it locked for `wait_s` seconds.
    """
    path = directory / DATABASE
    try:
        with contextlib.closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", timeout=wait_s, uri=True)) as database:
            return list(database.execute("SELECT word, n FROM counts ORDER BY n DESC, word LIMIT ?", [limit]))
    except sqlite3.OperationalError:
        return []
