"""rainband, Storm and bytewax on the same work, round after round. Every other round goes backwards."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Iterator
from statistics import median

from benchmarks.catalogue import measure
from benchmarks.peers import bytewax_peer, floor
from benchmarks.peers.storm import StormCluster
from benchmarks.results import Result

SECONDS = 4.0
# `python -m benchmarks.peers.storm --search` finds the best limits for a machine.
STORM_PENDING = {"word-count": 4000, "word-count-combined": 16_000}

Entries = Iterator[tuple[str, str, Result]]


def benches(acking: bool) -> dict[str, str]:
    """The benchmark of each job. `Count` has state, so it always acks."""
    return {"each": "word-count", "combined": "word-count-combined"} if acking else {"each": "word-count"}


def in_rainband(acking: bool) -> Entries:
    for job, bench in benches(acking).items():
        for workers in (1, 2):
            found = measure(bench, workers=workers, acking=acking, seconds=SECONDS, warm_up_s=2.0)
            yield job, f"rainband_{workers}", found


def in_storm(acking: bool) -> Entries:
    with StormCluster() as storm:
        for job, bench in benches(acking).items():
            pending = STORM_PENDING[bench] if acking else None
            found = storm.measure(bench, workers=1, acking=acking, profile="best", pending=pending, seconds=SECONDS)
            yield job, "storm", found


def in_others(acking: bool) -> Entries:
    if not acking:
        yield "each", "bytewax", bytewax_peer.run("word-count", seconds=SECONDS, count="batch")
        yield "each", "loop", floor.run("word-count", seconds=SECONDS / 2)


def compare(rounds: int, acking: bool = True) -> Result:
    """For each job and engine the medians, and the rate of each round."""
    runs: dict[str, dict[str, list[Result]]] = {job: defaultdict(list) for job in benches(acking)}
    for number in range(rounds):
        for entries in (in_rainband, in_others, in_storm)[:: -1 if number % 2 else 1]:
            for job, engine, found in entries(acking):
                runs[job][engine].append(found)
                print(f"round {number + 1}: {job}, {engine}: {rate_of(found):,} per s", file=sys.stderr)
    return {job: {engine: score(found) for engine, found in engines.items()} for job, engines in runs.items()}


def rate_of(found: Result) -> int:
    rate: int = found["tuples_per_s"] if found["acked_per_s"] is None else found["acked_per_s"]
    return rate


def score(runs: list[Result]) -> Result:
    latencies = [found["latency_ms"] for found in runs if found.get("latency_ms")]
    return {
        "per_s": median(map(rate_of, runs)),
        "cpu_ns": median(1000 * found["cpu_s_per_million"] for found in runs),
        "cores": median(found["cores_used"] for found in runs),
        **{name: median(latency[name] for latency in latencies) for name in ("p50", "p99") if latencies},
        "rounds": [rate_of(found) for found in runs],
    }
