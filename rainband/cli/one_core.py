"""Tells the user of a busy local run that its workers or tasks share one core."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.records.statistics import Statistics

BUSY = 0.5  # the share of time in user code, in all workers together
BUSY_AFTER_S = 2.0  # a shorter run would not gain from starting processes

Report = Callable[["Statistics"], None]


def with_core_note(report: Report, note: Callable[[str], None], command: str) -> Report:
    """Wrap `report` to give one note with `command`, once the run is busy for long enough to gain from more cores."""
    has_noted = False

    def report_and_note(now: Statistics) -> None:
        nonlocal has_noted
        if not has_noted and now.uptime_s >= BUSY_AFTER_S and sum(load.loop for load in now.worker_loads) >= BUSY:
            has_noted = True
            note(f"all tasks take turns in this process, on one core. To use more, run: {command}")
        report(now)

    return report_and_note
