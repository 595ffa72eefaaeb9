"""Lets a command that stops workers report those whose `cleanup` was cut off, and why others start slowly."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from rainband.cli.text.failures import describe_error

if TYPE_CHECKING:
    from rainband.client.running import Running

WAIT_S = 120.0


class ShutdownWatch:
    """Create it before the workers are stopped, so that it ignores what earlier commands have caused."""

    def __init__(self, running: Running) -> None:
        self.running = running
        self.earlier = running._shutdowns(0)

    def report(self, note: Callable[[str], None] | None, timeout_s: float | None) -> list[str]:
        """Wait until the stopped workers have ended, and print the warnings. Returns them for --json."""
        shutdowns = self.running._shutdowns(WAIT_S if timeout_s is None else timeout_s)
        warnings = [describe_error(error) for error in shutdowns.cut_off if error not in self.earlier.cut_off]
        warnings += [notice.error for notice in shutdowns.slow_starts if notice not in self.earlier.slow_starts]
        if shutdowns.stopping:
            warnings.append(f"{shutdowns.stopping} worker(s) of {self.running.name} are still shutting down")
        if note is not None:
            for warning in warnings:
                note(f"warning: {warning}")
        return warnings
