"""Tells the user of a busy local run that its workers or tasks share one core."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.records.statistics import Statistics

BUSY = 0.5  # the share of time in user code, in all workers together
BUSY_AFTER_S = 2.0  # a shorter run would not gain from starting processes

Report = Callable[["Statistics"], None]


def with_core_note(report: Report, note: Callable[[str], None], advice: str) -> Report:
    """Wrap `report` to give one note with `advice`, once the run is busy for long enough to gain from more cores."""
    has_noted = False

    def report_and_note(now: Statistics) -> None:
        nonlocal has_noted
        if not has_noted and now.uptime_s >= BUSY_AFTER_S and sum(load.loop for load in now.worker_loads) >= BUSY:
            has_noted = True
            note(f"all tasks take turns in this process, on one core. To use more, {advice}")
        report(now)

    return report_and_note


def write_processes_command(file: str, workers: int, options: Sequence[tuple[str, object]]) -> str:
    """Return the command that runs `file` with a process for each worker, and with the options that are not None."""
    words = ["rainband", "local", file, "-p", str(workers)]
    for flag, value in options:
        if value is not None:
            words += [flag, str(value)]
    return shlex.join(words)


def write_cluster_command(file: str, workers: int) -> str:
    """Return the commands that run `file` on a cluster, for a run with --state, which --processes does not support."""
    return f"rainband up --state DIR, and then rainband submit {shlex.quote(file)} -p {workers}"


def write_arguments(arguments: Sequence[str]) -> str:
    """Return the end of a command that passes `arguments` to a topology's function."""
    return f" -- {shlex.join(arguments)}" if arguments else ""
