"""The savepoint of schedule.zip: the position of a schedule, and an open window that has given early results."""

import pickle
import shutil
from pathlib import Path

import sources_job

import rainband as rb
from rainband.sources import ScheduleSpout
from rainband.streams import StreamBuilder

EVERY_S = 10
TIMES_BEFORE = 3


def second_of(row):
    return int(row["at"].timestamp())


def value_of(update):
    return update.value


def scheduled(spout=None):
    """Adds up the scheduled times of the first minute, and keeps each early sum."""
    builder = StreamBuilder("scheduled")
    times = builder.source(spout or ScheduleSpout(every_s=EVERY_S), name="times")
    seconds = times.map(second_of, name="seconds", parallelism="source")
    sums = seconds.key_by(bool).window(rb.Tumbling(60), lateness_s=0, early_s=1).sum(name="sums")
    sums.map(value_of).to("keep", sources_job.Keep(), fields=["n"], parallelism=1)
    return builder.create_topology()


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    Path(folder, "schedule.spout").write_bytes(pickle.dumps(ScheduleSpout(every_s=EVERY_S)))
    with rb.LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(scheduled())
        running.wait_until(lambda _: len(sources_job.kept(running)) == TIMES_BEFORE, 120)
        assert sources_job.kept(running) == [10, 30, 60]
        running.savepoint(folder / "scheduled.savepoint")
    shutil.make_archive(str(target / "schedule"), "zip", folder)
