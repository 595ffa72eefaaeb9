"""The job of nightly.zip, which has the state of one run with `catch_up`. Its paths are relative, so it can move."""

import shutil
import sqlite3
from contextlib import chdir, closing
from functools import partial

import pyarrow
from deltalake import write_deltalake

from rainband.sinks import SqlSink
from rainband.sources import DeltaSpout
from rainband.streams import StreamBuilder

FIRST = range(5)
SECOND = range(5, 10)


def send(numbers):
    write_deltalake("delta", pyarrow.table({"shop": ["north" for _ in numbers], "n": list(numbers)}), mode="append")


def run():
    """Read the new commits, and return all running totals that any run has written."""
    spout = DeltaSpout("delta", outputs=["shop", "n"], catch_up=True)
    # The spout has made its path absolute, and so would take the unpacked sample for another table.
    source = spout._lake_source
    source.name = "delta"
    source.connect = partial(source.connect.func, "delta")
    builder = StreamBuilder("nightly")
    totals = builder.source(spout, name="rows").key_by("shop").sum("n", name="totals")
    totals.write(SqlSink("totals", url="sqlite:///totals.db"), name="table", fields=["shop", "total"])
    builder.run(state="state")
    with closing(sqlite3.connect("totals.db")) as database:
        return sorted(total for (total,) in database.execute("SELECT total FROM totals"))


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    with chdir(folder):
        send(FIRST)
        assert run() == [0, 1, 3, 6, 10]
        shutil.make_archive(str(target / "nightly"), "zip", folder)
