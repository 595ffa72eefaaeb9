"""Waits for workers that start, and says which components they are loading."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.client.running import Running
    from rainband.records.statistics import Statistics

START_S = 120.0
TIMEOUT_HELP = f"How long to wait for the workers (default: {START_S:g} s, or longer while a component is loading)."
NOTABLE_S = 2.0


def wait_through_loading(
    running: Running, has_started: Callable[[Statistics], bool], timeout_s: float | None, report: Callable[[str], None]
) -> Statistics:
    """Without `timeout_s`, only the supervisors limit how long loading may take. Raises NotReached."""
    seen_at: dict[str, float] = {}
    reported: set[str] = set()

    def is_reached(now: Statistics) -> bool:
        for name in sorted({worker.loading for worker in now.workers if worker.loading} - reported):
            if now.uptime_s >= seen_at.setdefault(name, now.uptime_s) + NOTABLE_S:
                reported.add(name)
                report(f"still loading {name}")
        return has_started(now)

    limit_s = START_S if timeout_s is None else timeout_s
    return running.wait_until(is_reached, limit_s, "not all workers were running", awaits_loading=timeout_s is None)
