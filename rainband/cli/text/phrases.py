"""Counts and names, as several commands print them."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.records.heartbeats import WorkerHeartbeat


def count(number: int, noun: str) -> str:
    """Format a number with a noun: '1 worker', '2 workers'."""
    return f"{number} {noun}" + ("" if number == 1 else "s")


def user_components(worker: WorkerHeartbeat) -> list[str]:
    """The user's components in a worker, without rainband's own."""
    return sorted({task.component for task in worker.tasks if not task.component.startswith("__")})
