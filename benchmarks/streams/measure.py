"""Compares each stream with the same job in classes.

If BASELINE_PYTHON names the Python of another release, it also compares windows and joins with those of that release.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

from benchmarks.results import WrongCount

STREAMS = ("tumbling", "sliding", "count")
CLASSES = ("tumbling", "join")


def run(python: str, *jobs: str) -> dict[str, tuple[float, int]]:
    done = subprocess.run([python, Path(__file__).with_name("jobs.py"), *jobs], stdout=subprocess.PIPE, check=True)
    return dict(json.loads(done.stdout))


def compare(rounds: int) -> dict[str, Any]:
    """Medians of interleaved rounds. Raises WrongCount if two forms of a job have different results."""
    baseline = os.environ.get("BASELINE_PYTHON")
    costs: dict[str, list[float]] = defaultdict(list)
    for _ in range(rounds):
        found = run(sys.executable, *[job + form for job in STREAMS for form in ("", "-stream")], "join")
        if baseline:
            found |= {f"{job}-baseline": result for job, result in run(baseline, *CLASSES).items()}
        for name, (cost, checksum) in found.items():
            if checksum != found[name.partition("-")[0]][1]:
                raise WrongCount(f"{name} has other results than the job in classes")
            costs[name].append(cost)
    cpu = {name: statistics.median(each) for name, each in costs.items()}
    return {
        "cpu_us_per_row": cpu,
        "rate_of_stream_to_classes": {job: round(cpu[job] / cpu[f"{job}-stream"], 2) for job in STREAMS},
        "cpu_to_baseline": {job: round(cpu[job] / cpu[f"{job}-baseline"], 2) for job in CLASSES if baseline},
    }
