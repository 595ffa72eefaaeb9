"""Runs shell commands as named stages, some of them side by side, and prints how long each took."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from threading import Lock

POLL_S = 0.1
FAILED_TEST = re.compile(r"^(?:FAILED|ERROR) \S+\.py.*", re.MULTILINE)


@dataclass(frozen=True)
class Stage:
    name: str
    command: str


@dataclass(frozen=True)
class Outcome:
    name: str
    exit_code: int
    wall_s: float
    cpu_s: float
    output: str

    @property
    def passed(self) -> bool:
        return self.exit_code == 0

    def __str__(self) -> str:
        times = f"{self.wall_s:6.0f} s, {self.cpu_s:.0f} s of CPU"
        if self.passed:
            return f"{self.name:<24} ok     {times}"
        return f"{self.name:<24} FAILED {times}, exit code {self.exit_code}"


# The stages of a lane run one after another, and the lanes of a step run side by side.
# A stage that is in several lanes runs once, in the lane that reaches it first.
Lane = list[Stage]
Step = list[Lane]


def run_stage(stage: Stage, is_live: bool) -> Outcome:
    """Run one stage. Unless it is live, its output is held back, so that it does not mix with another's."""
    started = time.monotonic()
    with tempfile.NamedTemporaryFile() as log, open(log.name, errors="replace") as reader:
        output = None if is_live and sys.stdout.isatty() else log  # a terminal keeps the colours
        process = subprocess.Popen(["sh", "-ec", stage.command], stdout=output, stderr=output)
        # The log is a file, because a server that a test has left behind would keep a pipe open.
        has_ended = 0
        while not has_ended:
            time.sleep(POLL_S)
            has_ended, status, usage = os.wait4(process.pid, os.WNOHANG)
            if is_live:
                print(reader.read(), end="", flush=True)
        process.returncode = os.waitstatus_to_exitcode(status)
        reader.seek(0)
        outcome = Outcome(
            name=stage.name,
            exit_code=process.returncode,
            wall_s=time.monotonic() - started,
            cpu_s=usage.ru_utime + usage.ru_stime,
            output=reader.read(),
        )
    if outcome.passed and not is_live:
        print_output(outcome)
    return outcome


def print_output(outcome: Outcome) -> None:
    if outcome.output:
        print(f"\n== {outcome.name}\n{outcome.output}", end="", flush=True)


def run_step(step: Step) -> list[Outcome]:
    claims = {stage: Lock() for lane in step for stage in lane}

    def run_lane(lane: Lane) -> list[Outcome]:
        return [run_stage(stage, is_live=lane is step[0]) for stage in lane if claims[stage].acquire(blocking=False)]

    with ThreadPoolExecutor(len(step)) as pool:
        return [outcome for outcomes in pool.map(run_lane, step) for outcome in outcomes]


def run(steps: list[Step]) -> bool:
    """Runs the steps in order, up to the first in which a stage fails. Returns whether all have passed."""
    started = time.monotonic()
    outcomes: list[Outcome] = []
    passed = True
    for step in steps:
        outcomes += run_step(step)
        passed = all(outcome.passed for outcome in outcomes)
        if not passed:
            break
    # Failures come last, because a long log is often cut down to its end.
    failures = [outcome for outcome in outcomes if not outcome.passed]
    for outcome in failures:
        print_output(outcome)
    print("", *outcomes, f"{'total':<31} {time.monotonic() - started:6.0f} s", sep="\n", flush=True)
    for outcome in failures:
        print(*FAILED_TEST.findall(outcome.output), sep="\n", flush=True)
    return passed
