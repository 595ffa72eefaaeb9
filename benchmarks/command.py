"""The command line: one benchmark on a cluster of its own, all of them, or the comparison with other engines."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from importlib import import_module
from typing import Any

from benchmarks import report
from benchmarks.catalogue import BENCHMARKS, measure
from benchmarks.peers.processes import unwind_on_sigterm
from benchmarks.results import WrongCount, versions
from benchmarks.uncompiled import measure_uncompiled

# Benchmarks that start what they compare, by module. Each has `compare(rounds)`, which returns its figures.
COMPARISONS = {
    "connectors": "benchmarks.connectors",
    "autoscaling": "benchmarks.autoscaling",
    "sinks": "benchmarks.sinks",
    "stores": "benchmarks.stores",
    "beam": "benchmarks.beam.measure",
    "sql-changes": "benchmarks.nexmark.sql_changes",
    "nexmark": "benchmarks.nexmark.measure",
    "sql-transactions": "benchmarks.sql_transactions",
    "everyday": "benchmarks.everyday.measure",
    "whole-jobs": "benchmarks.whole_jobs.measure",
    "ordinary": "benchmarks.ordinary.measure",
    "common-jobs": "benchmarks.common_jobs.measure",
    "peer-jobs": "benchmarks.peer_jobs.measure",
    "growth": "benchmarks.growth.measure",
    "spout-ack": "benchmarks.spout_ack",
    "embeddings": "benchmarks.embeddings",
    "enrich": "benchmarks.enrich.measure",
    "kafka-job": "benchmarks.kafka_job.measure",
    "steady": "benchmarks.steady.measure",
    "steady-setups": "benchmarks.steady.setups",
    "kafka-backlog": "benchmarks.steady.backlog",
    "lone-row": "benchmarks.lone_row",
    "hop": "benchmarks.hop",
    "large-state": "benchmarks.large_state",
    "moving-state": "benchmarks.moving_state",
    "failover": "benchmarks.failover.measure",
    "state-writes": "benchmarks.state_writes",
    "pace": "benchmarks.pace",
    "ageing": "benchmarks.stores.ageing",
    "scaling": "benchmarks.scaling",
    "second-worker": "benchmarks.second_worker",
    "peers": "benchmarks.compare",
}
WITH_SUBSETS = (
    "stores", "lone-row", "failover", "ordinary", "kafka-backlog", "growth", "nexmark", "common-jobs", "peer-jobs",
)  # fmt: skip
SIZES = ("keys", "budget_mb", "rows")


def main(argv: Sequence[str]) -> int:
    """0, or 1 when what was counted is wrong."""
    given = flags().parse_args(argv)
    unwind_on_sigterm()
    if given.name == "all":
        return report.measure_all(given.rounds, given.only, given.seconds, given.rows)
    try:
        if given.name in COMPARISONS:
            sizes = {name: size for name in SIZES if (size := getattr(given, name)) is not None}
            if given.name == "peers":
                sizes["acking"] = given.acking
            if given.name in WITH_SUBSETS:
                sizes["only"] = given.only
            if given.name in ("steady", "steady-setups", "peers"):
                sizes |= {"only": given.only, "seconds": given.seconds}
            found = import_module(COMPARISONS[given.name]).compare(given.rounds, **sizes) | {"versions": versions()}
        elif given.uncompiled:
            found = measure_uncompiled(without_flag(argv))
        else:
            found = measure(given.name, **settings(given))
    except WrongCount as wrong:
        print(f"error: {wrong}", file=sys.stderr)
        return 1
    print(json.dumps(found, indent=None if given.json else 2))
    return 0


def without_flag(argv: Sequence[str]) -> list[str]:
    return [word for word in argv if word not in ("--uncompiled", "--json")]


def settings(given: argparse.Namespace) -> dict[str, Any]:
    """What was typed of a Wish."""
    typed = {name: getattr(given, name) for name in ("workers", "seconds", "warm_up_s", "acking")}
    return {name: value for name, value in typed.items() if value is not None}


def flags() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks",
        description="Measure rainband. 'all' runs what the manual shows, and writes its page.",
    )
    parser.add_argument("name", choices=[*BENCHMARKS, *COMPARISONS, "all"])
    parser.add_argument("--workers", type=int)
    parser.add_argument("--acking", action=argparse.BooleanOptionalAction, default=True)
    parser.add_argument("--seconds", type=float, help="length of each measuring window")
    parser.add_argument("--warm-up", type=float, dest="warm_up_s", metavar="SECONDS")
    parser.add_argument("--uncompiled", action="store_true", help="measure the plain Python files")
    parser.add_argument("--json", action="store_true", help="one line; else indented")
    parser.add_argument("--only", default="", metavar="NAMES", help="all, and some comparisons: a subset")
    parser.add_argument("--rounds", type=int, default=5, help="all, and comparisons: how often each runs")
    parser.add_argument("--keys", type=int, help="large-state, moving-state: how many keys")
    parser.add_argument("--budget-mb", type=int, help="the same: topology.state.memory.mb")
    parser.add_argument("--rows", type=int, help="nexmark, also in all, and some comparisons: how many rows")
    return parser
