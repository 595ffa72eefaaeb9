"""A source whose rows arrive at given times of a virtual clock."""

from bisect import bisect_right
from contextlib import contextmanager
from types import SimpleNamespace

from rainband import LocalCluster
from rainband.sources import Reader, Source, SourceSpout

CONFIG = {"topology.spout.wait.ms": 500, "topology.checkpoint.interval.secs": 10}
RUN = SimpleNamespace()


def trickle(per_s, seconds, start=0):
    return [start + n / per_s for n in range(int(per_s * seconds))]


def backlog(rows, at=0):
    return [at] * rows


def now():
    return RUN.cluster.now - RUN.began


@contextmanager
def timed_cluster(burst=1000):
    with LocalCluster(virtual_clock=True, check_values=False, burst=burst) as cluster:
        RUN.cluster, RUN.began = cluster, cluster.now
        try:
            yield cluster
        finally:
            cluster.close(timeout_s=0)
            del RUN.cluster


def timed_rows(arrivals, keys=1, **options):
    """Row `n` arrives `arrivals[n]` seconds after the start of the `timed_cluster`. The input never ends."""
    RUN.arrivals, RUN.keys = arrivals, keys
    return SourceSpout(TimedRows(), outputs=["n", "key"], **options)


class TimedRows(Source):
    def open(self, partition, position):
        return TimedReader(position or 0)


class TimedReader(Reader):
    def __init__(self, position):
        self.position = position

    def read(self, limit):
        numbers = range(self.position, bisect_right(RUN.arrivals, now()))[:limit]
        self.position += len(numbers)
        return [(n, f"shop{n % RUN.keys}") for n in numbers]
