"""Runs shell commands as named stages, some of them side by side, and prints how long each took."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from threading import Lock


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
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        output = None if is_live else log
        process = subprocess.Popen(["sh", "-ec", stage.command], stdout=output, stderr=output)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        log.seek(0)
        outcome = Outcome(
            name=stage.name,
            exit_code=process.returncode,
            wall_s=time.monotonic() - started,
            cpu_s=usage.ru_utime + usage.ru_stime,
            output=log.read(),
        )
    if outcome.passed:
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
    for outcome in outcomes:
        if not outcome.passed:
            print_output(outcome)
    print("", *outcomes, f"{'total':<31} {time.monotonic() - started:6.0f} s", sep="\n", flush=True)
    return passed
