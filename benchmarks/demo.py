"""The CPU that the workers of the demo use. If BASELINE_PYTHON names the Python of another release, also in that one.

`python demo.py` measures once with the rainband of its Python. RAINBAND_BENCH_FILES limits the files.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from statistics import median
from typing import Any

import psutil

from rainband import LocalCluster
from rainband.build import VERSION, optimisation
from rainband.demo import truth
from rainband.demo.topology import library_files, word_count


def once() -> dict[str, Any]:
    files = library_files()[: int(os.environ.get("RAINBAND_BENCH_FILES", "0")) or None]
    with LocalCluster(processes=True) as cluster, tempfile.TemporaryDirectory() as directory:
        running = cluster.submit(word_count(directory, files), active=False)
        workers = [psutil.Process(worker.pid) for worker in running.wait_running(120).workers]
        before = sum([sum(worker.cpu_times()[:2]) for worker in workers])
        running.activate()
        running.wait_drained(900)
        cpu_s = sum([sum(worker.cpu_times()[:2]) for worker in workers]) - before
        running.kill(wait_s=0)
        judged = json.loads(subprocess.check_output([sys.executable, "-I", str(truth.__file__), directory, *files]))
    return {"release": f"{VERSION}, {optimisation()}", "cpu_s": round(cpu_s, 2), "is_right": judged["equal"]}


def compare(rounds: int) -> dict[str, Any]:
    """Medians of interleaved rounds. Raises WrongCount."""
    from benchmarks.results import WrongCount

    pythons = {"this": sys.executable, "baseline": os.environ.get("BASELINE_PYTHON")}
    runs: dict[str, list[Any]] = {name: [] for name, python in pythons.items() if python}
    for name in [*runs] * rounds:
        runs[name].append(json.loads(subprocess.check_output([str(pythons[name]), "-P", __file__])))
        if not runs[name][-1]["is_right"]:
            raise WrongCount(f"the counts of {runs[name][-1]['release']} are not the right ones")
    cpu_s = {name: median([run["cpu_s"] for run in found]) for name, found in runs.items()}
    ratio = round(cpu_s["this"] / cpu_s["baseline"], 2) if "baseline" in runs else None
    return {"cpu_s": cpu_s, "of_baseline": ratio, "rounds": runs}


if __name__ == "__main__":
    print(json.dumps(once()))
