"""Progress of `submit --replace`."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from rainband.errors import RainbandError

if TYPE_CHECKING:
    from rainband.client.running import Running
    from rainband.records.statistics import Statistics

REPLACE_REPORT_S = 3.0


@contextmanager
def replace_progress(running: Running, elapsed_s: Callable[[], float], note: Callable[[str], None]) -> Iterator[None]:
    """Report every few seconds how much work the old version has left, while the block replaces it."""
    done = threading.Event()

    def report() -> None:
        while not done.wait(REPLACE_REPORT_S):
            with suppress(RainbandError):  # the deploy itself reports trouble with Nimbus
                backlog = describe_backlog(running.statistics())
                if not done.is_set():
                    note(f"still replacing {running.name} after {elapsed_s():.0f} s: {backlog}")

    threading.Thread(target=report, name="rainband-progress", daemon=True).start()
    try:
        yield
    finally:
        done.set()


def describe_backlog(statistics: Statistics) -> str:
    queued = sum(component.queued for component in statistics.components.values())
    counts = {"in flight": statistics.pending, "queued": queued, "waiting for a retry": statistics.retrying}
    backlog = ", ".join(f"{count:,} {what}" for what, count in counts.items() if count)
    return f"rows left in the old version: {backlog}" if backlog else "loading the new code and moving any state"
