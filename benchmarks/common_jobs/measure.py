"""Runs each job and its reference in turn, as processes of their own, and compares their rows and CPU time."""

from __future__ import annotations

import gc
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from fnmatch import fnmatch
from pathlib import Path

from benchmarks.backlogs import END_S
from benchmarks.common_jobs.catalogue import JOBS, Arguments, Job
from benchmarks.common_jobs.inputs import append_json, make_events, provide_file
from benchmarks.results import Result, WrongCount

SHORT_ROWS = 1000
DEAD_LETTERS = 1  # the exit code of a run that had some

Bag = Counter[frozenset[tuple[str, object]]]


def count_child_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Runner:
    """Runs the programs of one job. `cache` is the folder for input files, and `url` that of the job's server."""

    def __init__(self, job: Job, cache: Path, url: str) -> None:
        self.job = job
        self.cache = cache
        self.url = url
        self.expected: dict[int, Bag] = {}  # by the number of input rows

    def run_reference(self, count: int) -> float:
        """Return its CPU seconds. Its rows are what later runs of rainband must write."""
        cpu_s, self.expected[count] = self._run(self.job.reference, count, exit_code=0)
        if self.job.output and not self.expected[count]:
            raise WrongCount("the reference has written no rows")
        return cpu_s

    def run_rainband(self, count: int) -> float:
        """Return its CPU seconds. Raises WrongCount."""
        cpu_s, rows = self._run(self.job.rainband, count, exit_code=DEAD_LETTERS if self.job.has_bad_rows else 0)
        expected = self.expected[count]
        if rows.items() != expected.items():
            missing = [dict(row) for row in expected - rows]
            extra = [dict(row) for row in rows - expected]
            raise WrongCount(f"{len(missing)} rows are missing and {len(extra)} are wrong: {missing[:1]}, {extra[:1]}")
        return cpu_s

    def _run(self, program: Arguments, count: int, exit_code: int) -> tuple[float, Bag]:
        with tempfile.TemporaryDirectory(dir=self.cache) as name:
            folder = Path(name)
            for file in self.job.files:
                shutil.copy(provide_file(file, count, self.cache), folder / file)
            if self.job.resumes:
                self._execute(program, folder, exit_code)
                append_json(folder / "events.jsonl", make_events(SHORT_ROWS, first=count))
            cpu_s = self._execute(program, folder, exit_code)
            rows = self.job.output.take(folder, self.url) if self.job.output else []
        return cpu_s, Counter(frozenset(row.items()) for row in rows)

    def _execute(self, program: Arguments, folder: Path, exit_code: int) -> float:
        before_s = count_child_cpu_s()
        with (folder / "stdout").open("wb") as stdout:
            done = subprocess.run(
                [sys.executable, *program],
                cwd=folder,
                env=os.environ | {"HOME": str(folder), "SERVER_URL": self.url},
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=subprocess.PIPE,
                text=True,
                timeout=END_S,
                check=False,
            )
        if done.returncode != exit_code:
            raise WrongCount(f"{' '.join(program)} has exited with {done.returncode}: {done.stderr[-1000:]}")
        return count_child_cpu_s() - before_s


@contextmanager
def open_runner(job: Job, cache: Path) -> Iterator[Runner]:
    server = job.output.serve() if job.output and job.output.serve else nullcontext("")
    with server as url:
        yield Runner(job, cache, url)


def measure_job(runner: Runner, rounds: int, rows: int) -> dict[str, list[float]]:
    """The figures of each round. The cost per row is that of a long input less that of a short one."""
    sides = {"reference": runner.run_reference, "rainband": runner.run_rainband}
    costs: dict[str, list[float]] = {side: [] for side in sides}
    for number in range(rounds):
        for side in list(sides)[:: -1 if number % 2 else 1]:
            run = sides[side]
            if runner.job.resumes:
                cost = run(rows)
            elif runner.job.rows:
                cost = 1e6 * (run(SHORT_ROWS + rows) - run(SHORT_ROWS)) / rows
            else:
                cost = run(SHORT_ROWS)
            costs[side].append(round(cost, 3))
    return costs


def choose_jobs(only: str) -> list[str]:
    patterns = only.split(",") if only else ["*"]
    for pattern in patterns:
        if not any(fnmatch(name, pattern) for name in JOBS):
            raise SystemExit(f"error: no job matches {pattern!r}. Choose from {', '.join(JOBS)}")
    return [name for name in JOBS if any(fnmatch(name, pattern) for pattern in patterns)]


def compare(rounds: int, only: str = "", rows: int | None = None) -> Result:
    """`only` has names of jobs or patterns such as `sql/*`, with commas. Raises WrongCount."""
    gc.disable()  # collections would scan millions of rows, which have no cycles
    costs = {}
    with tempfile.TemporaryDirectory(prefix="rainband-bench-") as cache:
        for name in choose_jobs(only):
            with open_runner(JOBS[name], Path(cache)) as runner:
                try:
                    costs[name] = measure_job(runner, rounds, rows or JOBS[name].rows)
                except WrongCount as wrong:
                    raise WrongCount(f"{name}: {wrong}") from None
            print(f"{name}: {costs[name]}", file=sys.stderr, flush=True)
    return costs
