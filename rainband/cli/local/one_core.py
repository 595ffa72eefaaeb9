"""Tells the user of a busy local run that its workers or tasks share one core."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from rainband.cli.local.local_options import LocalOptions

if TYPE_CHECKING:
    from rainband.records.statistics import Statistics
    from rainband.topology.graph import Topology

BUSY = 0.5  # the share of time in user code, in all workers together
BUSY_AFTER_S = 2.0  # a shorter run would not gain from starting processes
ONE_PROCESS = "the {workers} workers take turns in this process"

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


def needs_core_note(topology: Topology, options: LocalOptions, warnings: tuple[str, ...]) -> bool:
    """Return whether several workers share this process, and no warning has said so."""
    workers = topology.plan.workers
    has_warned = any(warning.startswith(ONE_PROCESS.format(workers=workers)) for warning in warnings)
    return workers > 1 and not options.processes and not has_warned


def warn_of_one_process(options: LocalOptions, workers: int) -> str:
    return f"{ONE_PROCESS.format(workers=workers)}. To use more cores, {advise_processes(options, workers)}"


def advise_processes(options: LocalOptions, workers: int) -> str:
    """Return how to give each worker of this run a process, and keep its other options, such as --bounded."""
    if not options.target:
        return _advise_script(options, workers)
    if options.state is None:
        return f"pass -p {workers}, which gives each worker a process"
    return f"run: {write_cluster_command(options.target, workers)}{write_arguments(options.arguments)}"


def _advise_script(options: LocalOptions, workers: int) -> str:
    """Return the command that replaces `python job.py`, whose arguments the command does not put into sys.argv."""
    script, *arguments = sys.argv if sys.argv[0].endswith(".py") else ["FILE"]
    if options.state is None:
        limits = [("--for", options.for_s), ("--timeout", options.timeout_s)]
        command = write_processes_command(script, workers, limits)
    else:
        command = write_cluster_command(script, workers)
    if arguments:
        return f"take the script's arguments with def topology(args), then run: {command}{write_arguments(arguments)}"
    return f"run: {command}"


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
