"""rainband, Storm and bytewax on the same work, round after round. Every other round goes backwards."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from statistics import median

from benchmarks.backlogs import CHECKPOINTS_MIN
from benchmarks.catalogue import measure
from benchmarks.peers import bytewax_peer, floor, storm
from benchmarks.peers.rows import row
from benchmarks.peers.storm_daemons import SUSPENDED_S_MAX, VERSION
from benchmarks.results import Result

SECONDS = 20.0
WARM_UP_S = 2.0  # before each round
JVM_WARM_UP_S = 20.0  # for each of Storm's workers, since they share the cores
# `Count` has state, so "combined" always acks.
BENCHES = {"each": "word-count", "combined": "word-count-combined"}
# `python -m benchmarks.peers.storm --search` finds the best limits for a machine.
STORM_PENDING = {"word-count": 4000, "word-count-combined": 16_000}


def compare(rounds: int, acking: bool = True, only: str = "", seconds: float | None = None) -> Result:
    """For each engine the medians, and the rate of each round. `only` is one of BENCHES, by default "each"."""
    job = only or "each"
    if job not in BENCHES:
        raise SystemExit(f"error: there is no job {job}. Choose from {', '.join(BENCHES)}")
    bench = BENCHES[job]
    seconds = seconds or SECONDS
    engines: dict[str, Callable[..., Result]] = {}
    with storm.StormCluster() as cluster, ExitStack() as stack:
        topologies = []
        for workers in (1, 2):
            settings = choose_storm_settings(bench, workers, acking)
            starting = cluster.start(bench, settings, acking=acking, warm_up_s=workers * JVM_WARM_UP_S)
            topology = stack.enter_context(starting)
            topology.suspend()
            topologies.append(topology)
            engines[f"rainband_{workers}"] = partial(
                measure, bench, workers=workers, acking=acking, warm_up_s=WARM_UP_S, checkpoints_min=CHECKPOINTS_MIN
            )
            engines[f"storm_{workers}"] = partial(measure_storm, topology, bench, workers)
        if acking and job == "each":
            engines["rainband_separate"] = partial(measure, "word-count-separate", warm_up_s=WARM_UP_S)
            engines["rainband_dicts"] = partial(measure, "word-count-dicts", warm_up_s=WARM_UP_S)
        if not acking:
            engines["bytewax"] = partial(bytewax_peer.run, bench, count="batch")
            engines["loop"] = lambda seconds: floor.run(bench, seconds=seconds / 10)
        runs = take_turns(engines, rounds, seconds)
        for topology in topologies:
            topology.resume()
            topology.check_totals()
    return {job: {engine: score(results) for engine, results in runs.items()}, "seconds": seconds}


def choose_storm_settings(bench: str, workers: int, acking: bool) -> dict[str, object]:
    settings = storm.settings_of(bench, workers=workers, acking=acking, profile="best", pending=STORM_PENDING[bench])
    return settings | {"topology.message.timeout.secs": SUSPENDED_S_MAX}


def measure_storm(topology: storm.WarmTopology, bench: str, workers: int, seconds: float) -> Result:
    """One round of a suspended topology. Its JVMs serve all rounds, so they keep the code that they have compiled."""
    topology.resume()
    time.sleep(WARM_UP_S)
    window = topology.measure(seconds)
    topology.suspend()
    return row(bench, "storm", VERSION, workers, window, {})


def take_turns(engines: dict[str, Callable[..., Result]], rounds: int, seconds: float) -> dict[str, list[Result]]:
    runs: dict[str, list[Result]] = {engine: [] for engine in engines}
    for number in range(rounds):
        for engine in list(engines)[:: -1 if number % 2 else 1]:
            result = engines[engine](seconds=seconds)
            runs[engine].append(result)
            print(f"round {number + 1}: {engine}: {rate_of(result):,} per s", file=sys.stderr)
    return runs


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
