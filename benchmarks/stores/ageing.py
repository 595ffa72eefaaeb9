"""Whether upserts into a lake get slower: a day of commits, one a minute, with the manual's hourly maintenance."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from statistics import median
from typing import Any

from benchmarks.sinks import through
from benchmarks.stores.cpu import cpu_s
from rainband import Sink

ROWS, CHANGED = 2000, 20
EARLY, LATE, HOUR = 20, 1440, 60
SAMPLE = 10  # commits up to each of these two


def measure(sink: Callable[..., Sink], maintain: Callable[[str], None], commits: int = LATE) -> dict[str, float]:
    """Each function takes the name of a table. The samples of a young and an old table take turns, to share noise."""

    def committer(name: str) -> Callable[[], float]:
        keyed = sink(name, key=["id"])
        with ExitStack() as first:
            through(keyed, first, [(key, "new", 0, 0.0) for key in range(ROWS)])()
        keyed = sink(name, key=["id"])
        write = through(keyed, stack, [(key, "changed", 0, 0.0) for key in range(0, ROWS, ROWS // CHANGED)])
        return partial(cpu_s, lambda: (write(), keyed.publish_staged()))

    with ExitStack() as stack:
        young, old = committer("young"), committer("old")
        for _ in range(EARLY - SAMPLE):
            young()
        for number in range(1, commits - SAMPLE + 1):
            old()
            if number % HOUR == 0:
                maintain("old")
        early, late = map(median, zip(*[(young(), old()) for _ in range(SAMPLE)], strict=True))
    return {"early_s": round(early, 3), "late_s": round(late, 3), "ratio": round(late / early, 2)}


def compare(rounds: int) -> dict[str, Any]:
    """It ignores `rounds`, because one takes minutes, and each figure is already the median of several commits."""
    return {name: import_module(f"benchmarks.stores.{name}").measure_ageing() for name in ("iceberg", "delta")}
