"""The savepoint of start.zip: a schedule that has emitted its row of `at_start`."""

import pickle
import shutil
from pathlib import Path

import sources_job

import rainband as rb
from rainband.sources import ScheduleSpout
from rainband.streams import StreamBuilder

EVERY_S = 100


def minute_of(row):
    return int(row["at"].timestamp()) // 60


def scheduled(spout=None):
    """Keeps the minute of each scheduled time."""
    builder = StreamBuilder("started")
    spout = spout or ScheduleSpout(every_s=EVERY_S, at_start=True)
    times = builder.source(spout, name="times")
    times.map(minute_of).to("keep", sources_job.Keep(), fields=["n"], parallelism=1)
    return builder.create_topology()


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    Path(folder, "start.spout").write_bytes(pickle.dumps(ScheduleSpout(every_s=EVERY_S, at_start=True)))
    with rb.LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(scheduled())
        running.wait_until(lambda _: sources_job.kept(running) == [0], 50)
        running.savepoint(folder / "started.savepoint")
    shutil.make_archive(str(target / "start"), "zip", folder)
