"""Queries 5 and 7 of Nexmark, here and in Flink, each run to the end of a file of bids.

Starting takes most of the time of a short run, so a figure is the difference between a long run and a short one.
"""

from __future__ import annotations

import json
import statistics
import tempfile
import time
from collections import Counter, defaultdict
from dataclasses import dataclass
from pathlib import Path

from benchmarks.harness import DRAIN_S, Cluster, cpu_of, read_totals, wait_until
from benchmarks.nexmark import events
from benchmarks.peers import pyflink_peer
from benchmarks.peers.corpus import cache_dir
from benchmarks.peers.processes import Group, cpu_seconds
from benchmarks.peers.rows import Window, row
from benchmarks.peers.venvs import python_with
from benchmarks.results import Result, WrongCount
from rainband.build import VERSION
from rainband.packaging.bundle import load_topology

SHORT, LONG = 1_000_000, 11_000_000
SHARES = {"sql": 1, "rainband": 25, "python": 250}  # slower engines get fewer bids
EVENTS = 500_000  # then the same bids come again, at later times
PER_SECOND = 10_000
LATE_SHARE = 0.1
END_S = 600.0
TOPOLOGY = Path(events.__file__).with_name("bids.py")
JOB = Path(pyflink_peer.__file__).with_name("flink_nexmark.py")


@dataclass(frozen=True, slots=True)
class Run:
    """What a whole run took, and its results: how many, and a sum that tells whether they are the right ones."""

    seconds: float
    cpu_s: float
    results: dict[str, int]
    peak_mb: float = 0.0


def bids(count: int) -> Path:
    """A CSV file with `count` bids, of which some are up to 3 s late."""
    path = cache_dir("bids") / f"{count}.csv"
    if not path.exists():
        numbers = range(min(count, EVENTS))
        made = [events.event(number, per_second=PER_SECOND, late_share=LATE_SHARE) for number in numbers]
        found = [bid for bid in made if isinstance(bid, events.Bid)]
        partial_file = path.with_suffix(".tmp")
        with partial_file.open("w") as file:
            for number in range(count):
                again, place = divmod(number, len(found))
                auction, bidder, price, _, date_time = found[place]
                moment = int(1000 * (date_time + again * len(made) // PER_SECOND))
                file.write(f"{auction},{bidder},{price},{moment}\n")
        partial_file.replace(path)
    return path


def in_rainband(query: int, file: Path) -> Run:
    with Cluster(slots=1) as cluster:
        directory = cluster.fresh_directory()
        topology = load_topology(TOPOLOGY, "topology", [str(directory), str(file), str(query)])
        began = time.monotonic()
        with cluster.running(topology, {}) as running:
            last = running.wait_until(lambda statistics: statistics.drained, END_S)
            seconds, pids = time.monotonic() - began, [worker.pid for worker in last.workers]
            cpu_s = sum(cpu_of(pids).values())
        wait_until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in pids), DRAIN_S, "the workers did not end")
        return Run(seconds, cpu_s, read_totals(directory)["sum-0"])


def in_flink(door: str, query: int, source: Path | str, *jars: str) -> Run:
    python = python_with("apache-flink", pyflink_peer.VERSION)
    with tempfile.TemporaryDirectory(prefix="flink-") as root:
        path = f"{python.parent}:/usr/local/bin:/usr/bin:/bin"
        began = time.monotonic()
        command = [str(python), str(JOB), str(source), str(query), door, *jars]
        group = Group(command, Path(root, "log"), cwd=Path(root), env={"PATH": path}, talk=True)
        try:
            line = group.pipes()[1].readline()
            if not line:
                raise WrongCount(f"Flink ended early: {group.log.read_text()[-500:]}")
            return Run(time.monotonic() - began, cpu_seconds(group.members()), json.loads(line))
        finally:
            group.stop(grace_s=1.0)


def truth(query: int, file: Path) -> dict[str, int]:
    """The results by a plain loop: for query 5 the auctions with the most bids of each period, else the highest price.
    """
    counts: defaultdict[int, Counter[int]] = defaultdict(Counter)
    highest: defaultdict[int, int] = defaultdict(int)
    with file.open() as lines:
        for line in lines:
            auction, _, price, at = map(int, line.split(","))
            highest[at // 10_000 * 10 + 10] = max(highest[at // 10_000 * 10 + 10], price)
            counts[at // 2000 * 2][auction] += 1
    rows: list[tuple[int, ...]] = list(highest.items())
    if query == 5:
        rows = []
        for end in range(min(counts) + 2, max(counts) + 12, 2):
            period = sum([counts[start] for start in range(end - 10, end, 2) if start in counts], Counter[int]())
            most = max(period.values())
            rows += [(end, auction, bids) for auction, bids in period.items() if bids == most]
    return checksum(rows)


def checksum(rows: list[tuple[int, ...]]) -> dict[str, int]:
    return {"results": len(rows), "sum": sum(place * value for row in rows for place, value in enumerate(row, 1))}


def nexmark(query: int, engine: str) -> Result:
    """`engine`: "rainband", or Flink with "sql" on the JVM or with "python" functions."""
    share = SHARES[engine]
    runs = []
    for count in (SHORT // share, LONG // share):
        file = bids(count)
        run = in_rainband(query, file) if engine == "rainband" else in_flink(engine, query, file)
        expected = truth(query, file)
        if run.results != expected:
            raise WrongCount(f"query {query}: {run.results} instead of {expected}")
        runs.append(run)
    short, long = runs
    count = (LONG - SHORT) // share
    window = Window(long.seconds - short.seconds, count, None, long.cpu_s - short.cpu_s)
    version = VERSION if engine == "rainband" else pyflink_peer.VERSION
    return row(f"nexmark-{query}", engine, version, 1, window, {"bids": count})


def compare(rounds: int) -> Result:
    """CPU microseconds per bid of query 7, written as Python bolts here and as SQL in Flink."""
    costs = [[nexmark(7, engine)["cpu_s_per_million"] for engine in ("rainband", "sql")] for _ in range(rounds)]
    ours, theirs = map(statistics.median, zip(*costs, strict=True))
    return {"bolts_us": ours, "flink_us": theirs, "rounds": costs}
