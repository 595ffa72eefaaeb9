"""`make bench`: one run of all benchmarks that docs/benchmarks.md shows, kept in one file, and the page made of it."""

from __future__ import annotations

import datetime
import json
import platform
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from benchmarks import pages
from benchmarks.catalogue import BENCHMARKS
from benchmarks.results import versions

DOCS = Path(__file__).resolve().parent.parent / "docs"
RESULTS = DOCS / "benchmarks" / "results.json"

# The name of each result in page.md, and the arguments that measure it.
RUN = {
    "scaling": "scaling",
    "peers": "peers",
    "nimbus": "nimbus",
    "flink": "sql-changes-flink",
    "changes": "sql-changes",
    "beam": "beam",
    "enrich": "enrich",
    "disk": "large-state --keys 2000000",
    "moving": "moving-state",
    "intervals": "intervals",
    "patterns": "patterns",
    "query": "state-query",
    "editor": "editor",
}
# These take too long for `all`. At its full size, each adds its figures to the page under this name.
APART = {"many-keys": "many"}


def measure_all(rounds: int, only: str) -> int:
    """Run what `only` is part of the name of, keep the results, and write the page. Returns 1 if one failed.

    Earlier results are kept only if they are of the same day, machine and rounds, so that a run can be continued.
    """
    results = json.loads(RESULTS.read_text()) if RESULTS.exists() else {}
    here = {**machine(), "rounds": rounds}
    if results.get("machine") != here:
        results = {"machine": here} | {name: results[name] for name in APART.values() if name in results}
    for name, command in RUN.items():
        if only in name:
            began = time.monotonic()
            try:
                results[name] = measure(command.split(), rounds)
            except subprocess.CalledProcessError:
                results.pop(name, None)
            print(f"{name}: {time.monotonic() - began:.0f} s", file=sys.stderr)
            RESULTS.write_text(json.dumps(results, indent=1) + "\n")
    if missing := [name for name in RUN if name not in results]:
        print(f"error: the page lacks {', '.join(missing)}. Measure each with: all --only NAME", file=sys.stderr)
        return 1
    write_page(results)
    return 0


def keep_apart(benchmark: str, found: dict[str, Any]) -> None:
    results = json.loads(RESULTS.read_text())
    results[APART[benchmark]] = {key: value for key, value in found.items() if key != "versions"} | {
        "machine": machine()
    }
    RESULTS.write_text(json.dumps(results, indent=1) + "\n")
    write_page(results)


def measure(arguments: list[str], rounds: int) -> Any:
    """A comparison makes its rounds itself. Any other benchmark is repeated, and gives a list."""

    def once() -> Any:
        command = [sys.executable, "-P", "-m", "benchmarks", *arguments, "--rounds", str(rounds), "--json"]
        found = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
        return {key: value for key, value in found.items() if key != "versions"}

    return [once() for _ in range(rounds)] if arguments[0] in BENCHMARKS else once()


def machine() -> dict[str, str]:
    """Where and with what it was measured."""
    cpu = "unknown"
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            cpu = line.partition(":")[2].strip()
    cores = sum(line.startswith("processor") for line in Path("/proc/cpuinfo").read_text().splitlines())
    memory = int(Path("/proc/meminfo").read_text().split()[1]) / 1e6
    return {
        "date": datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d"),
        "cpu": f"{cores} × {cpu}",
        "memory": f"{memory:.0f} GB",
        "python": platform.python_version(),
        **versions(),
    }


def write_page(results: dict[str, Any]) -> None:
    for name, drawing in pages.charts(results).items():
        RESULTS.with_name(name).write_text(drawing)
    (DOCS / "benchmarks.md").write_text(pages.page(pages.TEMPLATE.read_text(), results))
