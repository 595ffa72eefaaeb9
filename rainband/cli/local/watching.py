"""Follows a local run until it is drained, broken or out of time, and reports its errors and progress."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from rainband.cli.local.closed_output import OutputWatch
from rainband.cli.local.debugging import Debugger
from rainband.cli.local.progress import has_end, status_line, with_bar
from rainband.cli.local.stopped_line import StoppedLine
from rainband.cli.text.failures import FirstErrors
from rainband.cli.text.output import print_note
from rainband.core.clock import Clock

if TYPE_CHECKING:
    from rainband.local.cluster import LocalRunning
    from rainband.records.statistics import Statistics
    from rainband.topology.graph import Topology

REPORT_S = 2.0
REDRAW_S = 0.25


@contextlib.contextmanager
def progress_report(
    topology: Topology, as_json: bool, debugger: Debugger
) -> Iterator[tuple[Callable[[Statistics], None], float]]:
    """How to show progress, and how often. Input that ends has a bar, which stays in place on a terminal."""
    has_bar = not as_json and has_end(topology)
    is_in_place = has_bar and sys.stderr.isatty()
    with status_line(debugger) if is_in_place else contextlib.nullcontext(print_note) as show:

        def report(now: Statistics) -> None:
            if not as_json and not debugger.has_opened:
                show(with_bar(now, progress(now)) if has_bar else progress(now))

        yield report, REDRAW_S if is_in_place else REPORT_S


def watch(
    running: LocalRunning,
    first_errors: FirstErrors,
    processes: bool,
    clock: Clock,
    until: float,
    report: Callable[[Statistics], None],
    every_s: float,
    wait: Callable[[float], bool],
    retries_s: dict[str, float] | None = None,
    output: OutputWatch | None = None,
    is_serving: bool = False,
) -> tuple[str, bool]:
    """Report errors and progress until `until`, or until the topology is drained, cannot start or loses its reader.

    Returns the reason if broken code stops the line before that, and whether it was drained. A later look may not say
    so, while a sink is told of the next checkpoint. A run that `is_serving` functions goes on when it is drained.
    """
    stopped = StoppedLine(retries_s)
    reported = clock.now()
    statistics = running.statistics()
    while is_serving or not statistics.drained:
        first_errors.update(running, statistics)
        if output is not None and output.must_end(first_errors.latest):
            return "", False
        now = clock.now()
        stopped.update(statistics, [*first_errors.notices, *first_errors.latest], now)
        if stopped.reason or statistics.failure or now >= until or never_ran(statistics, processes):
            return stopped.reason, False
        if now >= reported + every_s:
            reported = now
            if not statistics.drained:
                report(statistics)
        due_at = min(until, reported + every_s, stopped.due_at)
        if wait(due_at - now) and (not statistics.drained or clock.now() >= due_at):
            statistics = running.statistics()
    return "", True


def never_ran(statistics: Statistics, processes: bool) -> bool:
    """Whether a worker cannot start. In this process only `open` and `prepare` can stop it, elsewhere also a kill."""
    from rainband.runtime.health.verdict import crash_loop

    if processes:
        return crash_loop(statistics) != ""
    return statistics.errors > 0 and statistics.workers_running < statistics.workers_wanted


def progress(statistics: Statistics) -> str:
    """One line with the progress so far."""
    unusual = [name for name in ("untracked", "retrying", "dead_letters", "late") if getattr(statistics, name)]
    names = ["acked", "pending", *unusual, "errors"]
    return ", ".join(f"{getattr(statistics, name):,} {name.replace('_', ' ')}" for name in names)
